using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using Grpc.Core;

namespace DivCo.Cli.Commands;

internal static class LogsCommand
{
    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = arguments.GetValue(Arguments.Trial)!;
        using var connection = NearestServer.Connect(arguments, cancel);
        var request = new LogsRequest { TrialId = id, Follow = arguments.GetValue(Arguments.Follow) };
        using var call = connection.Sweeps.Logs(
            request,
            request.Follow ? new CallOptions(cancellationToken: cancel) : connection.Deadline
        );
        await foreach (var line in call.ResponseStream.ReadAllAsync(cancel))
        {
            terminal.WriteResult(line, Display.Format(line));
        }
    }
}
