using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco why</c>: shows how much time a sweep or a trial spent on waiting, training and repeating lost steps. For a trial, it also explains who chose
/// the parameters, what was decided about the trial, and what happened to it.
/// </summary>
internal static class WhyCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        var id = arguments.GetValue(Arguments.SweepOrTrial)!;
        if (!TrialId.TryParse(id, out _))
        {
            return ExplainSweep(await connection.GetSweep(id, withTrials: true), terminal);
        }

        var trial = await connection.GetTrial(id);
        if (terminal.Json)
        {
            terminal.WriteJson(trial);
            return ExitCode.Ok;
        }

        terminal.Out.WriteLine(Display.FormatState(trial.Id, trial.State, trial.Reason));
        foreach (
            var (what, text) in ((string, string)[])
                [
                    ("parameters", Display.FormatParameters(trial)),
                    ("chosen", trial.SearchReason),
                    ("early stopping", trial.StoppingReason),
                    ("reused", DescribeReuse(trial)),
                    ("waiting", trial.Reason.Contains(trial.Waiting, StringComparison.Ordinal) ? "" : trial.Waiting),
                ]
        )
        {
            if (text.Length > 0)
            {
                terminal.Out.WriteLine($"  {what, -12}{text}");
            }
        }

        WriteTime(trial.TimeSpent, terminal);
        foreach (var one in trial.Events)
        {
            terminal.Out.WriteLine(
                $"  {one.At.ToDateTimeOffset():yyyy-MM-dd HH:mm:ss}  step {one.Step, -8}{one.Kind, -15}{one.Text}"
            );
        }

        return ExitCode.Ok;
    }

    /// <summary>Shows a sweep's state with the reason, and how its trials spent their time.</summary>
    private static ExitCode ExplainSweep(Sweep sweep, Terminal terminal)
    {
        if (terminal.Json)
        {
            terminal.WriteJson(sweep);
            return ExitCode.Ok;
        }

        terminal.Out.WriteLine($"{sweep.Id} {Display.Format(sweep.Status.State)}: {sweep.Status.Reason}");
        WriteTime(sweep.Status.TimeSpent, terminal);
        foreach (var trial in sweep.Status.Trials.Where(trial => trial.Waiting.Length > 0))
        {
            terminal.Out.WriteLine($"  {trial.Id}: {trial.Waiting}");
        }

        return ExitCode.Ok;
    }

    private static void WriteTime(TimeSpent? time, Terminal terminal)
    {
        foreach (var line in time is null ? ["time        unknown"] : TimeTable.Explain(time))
        {
            terminal.Out.WriteLine($"  {line}");
        }
    }

    private static string DescribeReuse(Trial trial) =>
        trial.Reused is { } reused
            ? $"{Display.Count(reused.Steps, "step")} of {reused.TrialId}, which has the same settings, data and hardware class; to train them again, submit the sweep with --fresh"
            : "";
}
