namespace DivCo.Workers;

/// <summary>The processor model of this machine, as shown to users.</summary>
public static class Processor
{
    private static readonly Lazy<string> _model = new(() => ReadField("/proc/cpuinfo", "model name") ?? "CPU");

    public static string Model => _model.Value;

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
