using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary><c>divco checkpoints</c>: lists the checkpoints of a trial, with the metric of its sweep.</summary>
internal static class CheckpointsCommand
{
    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var trial = arguments.GetValue(Arguments.Trial)!;
        using var connection = NearestServer.Connect(arguments, cancel);
        var checkpoints = await connection.ListCheckpointsAsync(trial, cancel);
        if (terminal.Json)
        {
            terminal.WriteJson(new ListCheckpointsResponse { Checkpoints = { checkpoints } });
            return;
        }

        var sweep = await connection.GetSweepAsync(TrialId.Parse(trial).Sweep, cancellationToken: cancel);
        var metric = SweepTables.ComparedMetric(sweep);
        terminal.WriteTable(
            "no checkpoints yet",
            checkpoints,
            ("checkpoint", one => one.Name),
            ("step", one => one.IsBest ? $"{one.Step} (best)" : $"{one.Step}"),
            (TrainingWay.Of(sweep.Spec).NameColumn(metric), one => Terminal.FormatNumber(one.Metric(metric))),
            ("weights sha256", one => one.WeightsSha256),
            ("path", one => Locate(one))
        );

        string Locate(Checkpoint checkpoint) =>
            Path.Exists(checkpoint.Path)
                ? Display.FormatPath(checkpoint.Path)
                : $"on the cluster: {Display.Program} download {trial}@{checkpoint.Step}";
    }
}
