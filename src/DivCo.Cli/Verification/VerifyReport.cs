using System.Globalization;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;

namespace DivCo.Cli.Verification;

/// <summary>Report of <c>divco verify</c>, as text or as one JSON object.</summary>
internal static class VerifyReport
{
    private const int ShortHash = 16;

    public static void WriteReport(
        this Terminal terminal,
        DeviceProbe probe,
        IReadOnlyList<VerifiedRun> runs,
        IReadOnlyList<VerifiedRun> differing
    )
    {
        if (terminal.Json)
        {
            terminal.WriteJson(ToJson(probe, runs, differing));
            return;
        }

        terminal.WriteTable(
            "no runs",
            ["run", "step", "seconds", "weights sha256", "state sha256", ""],
            runs.Select(run =>
                (string[])
                    [
                        $"{run.Run}",
                        $"{run.Step}",
                        run.Seconds.ToString("F1", CultureInfo.InvariantCulture),
                        ShortenHash(run.WeightsSha256),
                        ShortenHash(run.StateSha256),
                        differing.Contains(run) ? "differs" : "",
                    ]
            )
        );
        terminal.Out.WriteLine($"hardware class: {probe.HardwareClass}");
        terminal.Out.WriteLine(DescribeKernels(probe));
        terminal.Out.WriteLine(
            differing.Count == 0
                ? $"identical: all {runs.Count} runs have the same result after step {runs[0].Step}: weights_sha256 {runs[0].WeightsSha256}, state_sha256 {runs[0].StateSha256}"
                : $"NOT identical: {string.Join("; ", differing.Select(run => run.Run))}"
        );
    }

    private static JsonObject ToJson(
        DeviceProbe probe,
        IReadOnlyList<VerifiedRun> runs,
        IReadOnlyList<VerifiedRun> differing
    ) =>
        new()
        {
            ["identical"] = differing.Count == 0,
            ["differing"] = ToJsonArray(differing.Select(run => run.Run.Name)),
            ["runs"] = new JsonArray([
                .. runs.Select(run => new JsonObject
                {
                    ["name"] = run.Run.Name,
                    ["workers"] = run.Run.Last.Workers,
                    ["processes"] = run.Run.Last.Processes,
                    ["killed"] = run.Run.Killed,
                    ["resumed"] = run.Run.Resumed,
                    ["step"] = run.Step,
                    ["weights_sha256"] = run.WeightsSha256,
                    ["state_sha256"] = run.StateSha256,
                    ["seconds"] = run.Seconds,
                }),
            ]),
            ["hardware_class"] = probe.HardwareClass,
            ["kernels"] = new JsonObject
            {
                ["probed"] = probe.Kernels,
                ["non_deterministic"] = ToJsonArray(probe.NonDeterministic),
                ["alignment_dependent"] = ToJsonArray(probe.AlignmentDependent),
            },
        };

    private static string DescribeKernels(DeviceProbe probe) =>
        probe.NonDeterministic.Count == 0
            ? $"kernels: all {probe.Kernels} are deterministic, alone and in parallel"
            : $"kernels that are not deterministic here: {string.Join("; ", probe.NonDeterministic)}";

    private static string ShortenHash(string hash) => hash[..Math.Min(ShortHash, hash.Length)];

    private static JsonArray ToJsonArray(IEnumerable<string> texts) =>
        new([.. texts.Select(text => JsonValue.Create(text))]);
}
