using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Commands;

/// <summary><c>divco checkpoints</c>: lists the checkpoints of a trial, with the metric of its sweep.</summary>
internal static class CheckpointsCommand
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var trial = arguments.GetValue(Arguments.Trial)!;
        using var connection = NearestServer.Connect(arguments, cancel);
        var checkpoints = await connection.ListCheckpoints(trial);
        if (terminal.Json)
        {
            terminal.WriteJson(new ListCheckpointsResponse { Checkpoints = { checkpoints } });
            return ExitCode.Ok;
        }

        var metric = SweepTables.ComparedMetric(await connection.GetSweep(TrialId.Parse(trial).Sweep));
        terminal.WriteTable(
            "no checkpoints yet",
            ["checkpoint", "step", MetricNames.Heading(metric), "weights sha256", "path"],
            checkpoints.Select(checkpoint =>
                (string[])
                    [
                        checkpoint.Name,
                        $"{checkpoint.Step}",
                        Terminal.FormatNumber(checkpoint.Metrics.TryGetValue(metric, out var value) ? value : null),
                        checkpoint.WeightsSha256,
                        Path.Exists(checkpoint.Path)
                            ? Display.FormatPath(checkpoint.Path)
                            : $"on the cluster: {Display.Program} download {trial}@{checkpoint.Step}",
                    ]
            )
        );
        return ExitCode.Ok;
    }
}
