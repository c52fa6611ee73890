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
            runs,
            ("run", run => $"{run.Run}"),
            ("step", run => $"{run.Step}"),
            ("seconds", run => $"{run.Seconds:F1}"),
            ("weights sha256", run => ShortenHash(run.WeightsSha256)),
            ("state sha256", run => ShortenHash(run.StateSha256)),
            ("", run => differing.Contains(run) ? "differs" : "")
        );
        terminal.Out.WriteLine($"hardware class: {hardwareClass}");
        terminal.Out.WriteLine(
            differing.Count == 0
                ? $"identical: all {runs.Count} runs have the same result after step {runs[0].Step}: weights_sha256 {runs[0].WeightsSha256}, state_sha256 {runs[0].StateSha256}"
                : $"NOT identical: {string.Join("; ", differing.Select(run => run.Run))}"
        );
    }

    private static object ToJson(
        string hardwareClass,
        IReadOnlyList<VerifiedRun> runs,
        IReadOnlyList<VerifiedRun> differing
    ) =>
        new
        {
            identical = differing.Count == 0,
            differing = differing.Select(run => run.Run.Name),
            runs = runs.Select(run => new
            {
                run.Run.Name,
                run.Run.Last.Workers,
                run.Run.Last.Processes,
                run.Run.Killed,
                run.Run.Resumed,
                run.Step,
                run.WeightsSha256,
                run.StateSha256,
                run.Seconds,
            }),
            hardwareClass,
        };

    private static string ShortenHash(string hash) => hash[..Math.Min(ShortHash, hash.Length)];
}
