using System.Reflection;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using DivCo.EndToEnd.Tests.Scenarios;

namespace DivCo.EndToEnd.Tests.Soak;

/// <summary>
/// Files with the failures and measurements of all soak tests, one per line. A soak test can be
/// interrupted at any time, and the next one continues after the last recorded training run.
/// </summary>
internal static class SoakLedger
{
    public static string Folder { get; } =
        Directory
            .CreateDirectory(
                Path.GetFullPath(
                    Path.Combine(
                        typeof(SoakLedger)
                            .Assembly.GetCustomAttributes<AssemblyMetadataAttribute>()
                            .Single(fact => fact.Key == "InstallationFolder")
                            .Value!,
                        "..",
                        "soak"
                    )
                )
            )
            .FullName;

    private static string Events => Path.Combine(Folder, "events.jsonl");

    private static string Samples => Path.Combine(Folder, "endurance.jsonl");

    /// <summary>Returns the hashes with which every training run must end. They are computed once for all soak tests.</summary>
    public static async Task<Hashes> GetBaselineHashes(BaselineRun? baseline = null)
    {
        baseline ??= SoakRun.Baseline;
        var spec = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(baseline.Spec)))[..12];
        var file = Path.Combine(Folder, $"undisturbed-{spec}.json");
        if (!File.Exists(file))
        {
            await File.WriteAllTextAsync(
                file,
                JsonSerializer.Serialize(await baseline.Hashes()),
                TestContext.Current.CancellationToken
            );
        }

        return JsonSerializer.Deserialize<Hashes>(
            await File.ReadAllTextAsync(file, TestContext.Current.CancellationToken)
        )!;
    }

    public static IReadOnlyList<SoakEvent> Read() => Read<SoakEvent>(Events);

    public static IReadOnlyList<EnduranceSample> ReadSamples() => Read<EnduranceSample>(Samples);

    /// <summary>Adds the events of a training run and updates the table.</summary>
    public static void Add(IEnumerable<SoakEvent> events)
    {
        File.AppendAllLines(Events, events.Select(one => JsonSerializer.Serialize(one)));
        WriteTable();
    }

    public static void Add(EnduranceSample sample)
    {
        File.AppendAllLines(Samples, [JsonSerializer.Serialize(sample)]);
        WriteTable();
    }

    private static IReadOnlyList<T> Read<T>(string file) =>
        File.Exists(file) ? [.. File.ReadLines(file).Select(line => JsonSerializer.Deserialize<T>(line)!)] : [];

    private static void WriteTable() =>
        File.WriteAllText(
            Path.Combine(Folder, "table.md"),
            SoakTable.Format(Read()) + EnduranceSample.Table(ReadSamples())
        );
}
