using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Commands;
using DivCo.Cluster.Server;
using DivCo.Cluster.Storage;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco restore</c>: if the cluster's records of its sweeps are lost, rebuilds them from the results folder. It accepts all settings of the
/// servers, but ignores most of them.
/// </summary>
internal static class RestoreCommand
{
    public static readonly Option<bool> DryRun = new("--dry-run")
    {
        Description = "Only list what would be restored and what can't be",
    };

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        // Choose free ports, because a running server may be using the configured ones.
        string[] ports = ["api_port", "exchange_port", "admin_port", "silo_port", "gateway_port"];
        var configuration = ServerCommand.Configure(
            arguments,
            [.. ports.Select(port => KeyValuePair.Create(port, (string?)"0"))]
        );
        var options = ServerCommand.Resolve(configuration, isForHere: false);
        var isDryRun = arguments.GetValue(DryRun);
        try
        {
            var sweeps = await Restoration.Run(options, isDryRun, cancel);
            terminal.WriteResult(new { dry_run = isDryRun, sweeps }, Restoration.Describe(sweeps, options, isDryRun));
            return sweeps.Any(sweep => sweep.Problem is not null) ? ExitCode.Failed : ExitCode.Ok;
        }
        catch (Exception e) when (e is RedisException || LostRecords.IsUnreachable(e))
        {
            throw new CommandException(ExitCode.Failed, e.Message);
        }
    }
}
