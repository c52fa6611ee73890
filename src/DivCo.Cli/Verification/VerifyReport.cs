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
        string hardwareClass,
        IReadOnlyList<VerifiedRun> runs,
        IReadOnlyList<VerifiedRun> differing
    )
    {
        if (terminal.Json)
        {
            terminal.WriteJson(ToJson(hardwareClass, runs, differing));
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
        terminal.Out.WriteLine($"hardware class: {hardwareClass}");
        terminal.Out.WriteLine(
            differing.Count == 0
                ? $"identical: all {runs.Count} runs have the same result after step {runs[0].Step}: weights_sha256 {runs[0].WeightsSha256}, state_sha256 {runs[0].StateSha256}"
                : $"NOT identical: {string.Join("; ", differing.Select(run => run.Run))}"
        );
    }

    private static JsonObject ToJson(
        string hardwareClass,
        IReadOnlyList<VerifiedRun> runs,
        IReadOnlyList<VerifiedRun> differing
    ) =>
        new()
        {
            ["identical"] = differing.Count == 0,
            ["differing"] = new JsonArray([.. differing.Select(run => JsonValue.Create(run.Run.Name))]),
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
            ["hardware_class"] = hardwareClass,
        };

    private static string ShortenHash(string hash) => hash[..Math.Min(ShortHash, hash.Length)];
}
