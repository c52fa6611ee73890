using System.Globalization;

namespace DivCo.Platform;

/// <summary>The main memory of this machine.</summary>
public static class HostMemory
{
    /// <summary>Memory that this process may use: the machine's, or the limit of its container.</summary>
    /// <remarks>In a container, .NET counts only 75 % of the limit as available. Its threshold for a high load is 90 % of the whole limit.</remarks>
    public static long Bytes
    {
        get
        {
            var info = GC.GetGCMemoryInfo();
            var available = info.TotalAvailableMemoryBytes;
            var threshold = info.HighMemoryLoadThresholdBytes;
            return available >= threshold ? available : threshold / 9 * 10;
        }
    }

    /// <summary>Like <see cref="Bytes"/>, but within what a Slurm job has asked for. Some clusters enforce that without a cgroup.</summary>
    public static long JobBytes => Math.Min(Bytes, ReadSlurmLimit(Environment.GetEnvironmentVariable) ?? long.MaxValue);

    /// <summary>Returns the memory of a Slurm job on this node. Null outside a job, and for one that has all of it.</summary>
    internal static long? ReadSlurmLimit(Func<string, string?> variables)
    {
        var mebibytes = Read("SLURM_MEM_PER_NODE") ?? (Read("SLURM_MEM_PER_CPU") * Read("SLURM_CPUS_ON_NODE"));

        // A node without RealMemory in slurm.conf has 1 MiB.
        return mebibytes is > 1 and <= int.MaxValue ? mebibytes << 20 : null;

        long? Read(string name) =>
            int.TryParse(variables(name), CultureInfo.InvariantCulture, out var number) ? number : null;
    }

    /// <summary>Returns the memory that can still be used before the machine or the container comes under pressure.</summary>
    public static long MeasureFreeBytes()
    {
        // .NET knows the limits of containers, but only reads the load in a collection.
        GC.Collect(0);
        var info = GC.GetGCMemoryInfo();
        return Math.Max(0, info.HighMemoryLoadThresholdBytes - info.MemoryLoadBytes);
    }
}
