namespace DivCo.Cluster.Options;

/// <summary>The processor model and the memory of this machine, as shown to users.</summary>
internal static class Processor
{
    private static readonly Lazy<string> _model = new(() => ReadField("/proc/cpuinfo", "model name") ?? "CPU");

    public static string Model => _model.Value;

    /// <summary>Memory that this process may use: the machine's, or the limit of its container.</summary>
    /// <remarks>In a container, .NET counts only 75 % of the limit as available. Its threshold for a high load is 90 % of the whole limit.</remarks>
    public static long MemoryBytes
    {
        get
        {
            var info = GC.GetGCMemoryInfo();
            var (available, threshold) = (info.TotalAvailableMemoryBytes, info.HighMemoryLoadThresholdBytes);
            return available >= threshold ? available : threshold / 9 * 10;
        }
    }

    private static string? ReadField(string file, string name)
    {
        try
        {
            return File.ReadLines(file)
                .FirstOrDefault(line => line.StartsWith(name, StringComparison.Ordinal))
                ?.Split(':', 2)[1]
                .Trim();
        }
        catch (IOException)
        {
            return null;
        }
    }
}
