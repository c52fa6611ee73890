using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco why</c>: shows how much time a sweep or a trial spent on waiting, training and repeating lost steps. For a trial, it also explains who chose
/// the parameters, what was decided about the trial, and what happened to it.
/// </summary>
internal static class WhyCommand
{
    private const int MostSkips = 10;
    private const int MostLogLines = 30;

    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        var id = arguments.GetValue(Arguments.SweepOrTrial)!;
        if (TrialId.TryParse(id, out _))
        {
            var trial = await connection.GetTrialAsync(id, cancel);
            terminal.WriteResult(trial, Explain(trial));
            if (!terminal.Json)
            {
                await WriteLogAsync(connection, id, terminal, cancel);
            }
        }
        else
        {
            var sweep = await connection.GetSweepAsync(id, withTrials: true, cancel);
            terminal.WriteResult(sweep, Explain(sweep));
        }
    }

    /// <summary>Writes what the servers have last logged: waits, leases and quorums. Unlike the events, that needs no running server.</summary>
    private static async Task WriteLogAsync(
        ClusterConnection connection,
        string trial,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        using var call = connection.Sweeps.Logs(new LogsRequest { TrialId = trial }, connection.Deadline);
        List<LogLine> lines = [];
        try
        {
            lines = await call
                .ResponseStream.ReadAllAsync(cancel)
                .Where(line => line.Level != TrialLog.OutputLevel)
                .TakeLast(MostLogLines)
                .ToListAsync(cancel);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.PermissionDenied)
        {
            terminal.Out.WriteLine($"  {e.Status.Detail}");
        }

        if (lines.Count > 0)
        {
            terminal.Out.WriteLine($"  the end of its log ('{Display.Program} logs {trial}' has all of it):");
        }

        foreach (var line in lines)
        {
            var text = States.Headline(line.Text);
            terminal.Out.WriteLine($"  {line.At.ToDateTimeOffset():yyyy-MM-dd HH:mm:ss}  {text}");
        }
    }

    private static IEnumerable<string> Explain(Trial trial)
    {
        (string Name, string Text)[] facts =
        [
            ("parameters", Display.FormatParameters(trial)),
            ("chosen", trial.SearchReason),
            ("early stopping", trial.StoppingReason),
            ("workers", trial.DevicesReason),
            ("warning", trial.Warning),
        ];
        return
        [
            Display.FormatState(trial.Id, trial.State, trial.Reason),
            .. facts.Where(fact => fact.Text.Length > 0).Select(fact => $"  {fact.Name, -11} {fact.Text}"),
            .. ListSkips(trial),
            .. Explain(trial.TimeSpent),
            .. trial.Events.Select(one =>
                $"  {one.At?.ToDateTimeOffset():yyyy-MM-dd HH:mm:ss}  step {one.Step, -8}{one.Kind, -15}{one.Text}"
            ),
        ];
    }

    /// <summary>Lists the first skipped updates. Leaves out an explanation that the trial's reason already has.</summary>
    private static IEnumerable<string> ListSkips(Trial trial)
    {
        var count = SkipText.Count(trial);
        if (count == 0)
        {
            yield break;
        }

        var shown = trial.Skips.Take(MostSkips).ToList();
        var others = trial.Skips.Count > shown.Count ? $"; --output json lists the first {trial.Skips.Count}" : "";
        yield return $"  {"skips", -11} {CountText.Format(count, "optimizer step")} with a NaN or an infinity{others}";
        foreach (var skip in shown)
        {
            var text = SkipText.Describe(skip, trial.Reason);
            yield return $"    {text.ReplaceLineEndings("\n    ")}";
        }
    }

    private static IEnumerable<string> Explain(Sweep sweep) =>
        [
            Display.FormatShownState(sweep),
            .. Explain(sweep.Status.TimeSpent),
            .. sweep.Status.Trials.Where(one => one.Waiting.Length > 0).Select(one => $"  {one.Id}: {one.Waiting}"),
            .. sweep
                .Status.Trials.Where(one => one.DevicesReason != "")
                .Select(one => $"  {one.Id}: {one.DevicesReason}"),
            .. sweep
                .Status.Trials.Where(one => one.Diverged)
                .Select(one => $"  {one.Id}: {States.Headline(one.Reason)}"),
            .. sweep
                .Status.Trials.Where(one => one.FirstSkip != "" && !one.Diverged)
                .Select(one => $"  {one.Id}: {States.Headline(one.FirstSkip)}"),
        ];

    private static IEnumerable<string> Explain(TimeSpent? time) =>
        time is null ? ["  time        unknown"] : TimeTable.Explain(time).Select(line => $"  {line}");
}
