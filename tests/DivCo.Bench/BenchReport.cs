using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;

namespace DivCo.Bench;

/// <summary>Prints the results of a benchmark as JSON: on one line with <c>--output json</c>, otherwise indented.</summary>
internal sealed class BenchReport(string bench)
{
    private static readonly JsonSerializerOptions _indented = new() { WriteIndented = true };

    private readonly double _loadBefore = Load();

    /// <summary>
    /// Prints the results, and the machine's load before and after the benchmark. A high load means that other programs affected the results.
    /// </summary>
    public void Write(Terminal terminal, JsonObject figures)
    {
        figures.Insert(0, "bench", bench);
        figures.Insert(
            1,
            "machine",
            new JsonObject
            {
                ["processors"] = Environment.ProcessorCount,
                ["load_before"] = _loadBefore,
                ["load_after"] = Load(),
            }
        );
        terminal.Out.WriteLine(figures.ToJsonString(terminal.Json ? null : _indented));
    }

    /// <summary>Returns the load average of the last minute.</summary>
    private static double Load() =>
        double.Parse(File.ReadAllText("/proc/loadavg").Split(' ')[0], CultureInfo.InvariantCulture);
}

/// <summary>A temporary folder. Disposing this deletes the folder with everything in it.</summary>
internal sealed class BenchFolder : IDisposable
{
    public string Path { get; } = Directory.CreateTempSubdirectory("divco-bench-").FullName;

    public void Dispose() => Directory.Delete(Path, recursive: true);
}
