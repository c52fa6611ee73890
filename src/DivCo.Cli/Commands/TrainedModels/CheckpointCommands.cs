using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;

namespace DivCo.Cli.Commands;

internal static class CheckpointCommands
{
    public static async Task<ExitCode> ListAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        var checkpoints = (
            await connection.Checkpoints.ListAsync(
                new() { TrialId = arguments.GetValue(Arguments.Trial) },
                connection.Deadline
            )
        ).Checkpoints;
        if (terminal.Json)
        {
            terminal.WriteJson(new Protocol.V1.ListCheckpointsResponse { Checkpoints = { checkpoints } });
            return ExitCode.Ok;
        }

        terminal.WriteTable(
            "no checkpoints yet",
            [
                "checkpoint",
                "step",
                MetricNames.Heading(MetricNames.EnergyDistance),
                "diversity",
                "weights sha256",
                "path",
            ],
            checkpoints.Select(checkpoint =>
                (string[])
                    [
                        checkpoint.Name,
                        $"{checkpoint.Step}",
                        checkpoint.Metrics.TryGetValue(MetricNames.EnergyDistance, out var distance)
                        && double.IsFinite(distance)
                            ? MetricNames.FormatEnergyDistance(distance)
                            : Show(checkpoint, MetricNames.EnergyDistance),
                        Show(checkpoint, MetricNames.Diversity),
                        checkpoint.WeightsSha256,
                        Display.FormatResult(checkpoint.Path, checkpoint.TrialId),
                    ]
            )
        );
        return ExitCode.Ok;
    }

    private static string Show(Protocol.V1.Checkpoint checkpoint, string metric) =>
        Terminal.FormatNumber(checkpoint.Metrics.TryGetValue(metric, out var value) ? value : null);

    public static async Task<ExitCode> DownloadAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var trial = arguments.GetValue(Arguments.Trial)!;
        var asked = arguments.GetValue(Arguments.CheckpointName);
        using var connection = NearestServer.Connect(arguments, cancel);
        var all = (await connection.Checkpoints.ListAsync(new() { TrialId = trial }, connection.Deadline)).Checkpoints;
        var name = (
            asked is null ? all.LastOrDefault() : all.FirstOrDefault(checkpoint => checkpoint.Name == asked)
        )?.Name
            ?? throw new CommandException(
                ExitCode.NotFound,
                asked is null
                    ? $"{trial} has no checkpoint yet"
                    : $"{trial} has no checkpoint {asked}; available: {string.Join(", ", all.Select(checkpoint => checkpoint.Name))}"
            );
        using var call = connection.Checkpoints.Download(
            new() { TrialId = trial, Name = name },
            cancellationToken: cancel
        );
        var files = await Download.ToNewFolderAsync(
            call.ResponseStream,
            arguments.GetValue(Arguments.To)!,
            name,
            cancel
        );
        return Download.PrintFiles(files, terminal);
    }
}
