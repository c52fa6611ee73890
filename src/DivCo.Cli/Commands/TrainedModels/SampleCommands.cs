using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;

namespace DivCo.Cli.Commands;

internal static class SampleCommands
{
    public static async Task<ExitCode> ListAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        var samples = (
            await connection.Checkpoints.ListSamplesAsync(
                new() { TrialId = arguments.GetValue(Arguments.Trial) },
                connection.Deadline
            )
        ).Samples;
        if (terminal.Json)
        {
            terminal.WriteJson(new Protocol.V1.ListSamplesResponse { Samples = { samples } });
            return ExitCode.Ok;
        }

        terminal.WriteTable(
            "no pictures yet",
            ["picture", "path"],
            samples.Select(sample => (string[])[sample.Name, Display.FormatResult(sample.Path, sample.TrialId)])
        );
        return ExitCode.Ok;
    }

    public static async Task<ExitCode> DownloadAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var connection = NearestServer.Connect(arguments, cancel);
        var request = new Protocol.V1.DownloadSampleRequest
        {
            TrialId = arguments.GetValue(Arguments.Trial),
            Name = arguments.GetValue(Arguments.SampleName) ?? "",
        };
        using var call = connection.Checkpoints.DownloadSample(request, cancellationToken: cancel);
        return Download.PrintFiles(
            await Download.ToFolderAsync(call.ResponseStream, arguments.GetValue(Arguments.To)!, cancel),
            terminal
        );
    }
}
