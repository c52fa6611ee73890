namespace DivCo.Training.Hardware;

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

    /// <summary>Returns the memory that can still be used before the machine or the container comes under pressure.</summary>
    public static long MeasureFreeBytes()
    {
        // .NET knows the limits of containers, but only reads the load in a collection.
        GC.Collect(0);
        var info = GC.GetGCMemoryInfo();
        return Math.Max(0, info.HighMemoryLoadThresholdBytes - info.MemoryLoadBytes);
    }
}
