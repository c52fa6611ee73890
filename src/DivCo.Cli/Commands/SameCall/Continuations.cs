using System.CommandLine;
using System.CommandLine.Parsing;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>The sweeps of one experiment. Each change gives it a new sweep, such as <c>photos-2</c>, so that no result is overwritten.</summary>
internal static class Continuations
{
    /// <summary>Returns the sweep with an id, and those that continue it.</summary>
    public static async Task<List<Sweep>> ListAsync(ClusterConnection sweeps, IEnumerable<Sweep> all, string id)
    {
        List<Sweep> found = [];
        foreach (var sweep in all)
        {
            var mayContinue = SweepId.AreNumberedAlike(id, sweep.Id);
            if (
                sweep.Id == id
                || (mayContinue && (await RecordedSweep.ReadCallAsync(sweeps, sweep.Id)).Ancestors.Contains(id))
            )
            {
                found.Add(sweep);
            }
        }

        return found;
    }

    /// <summary>Returns a command line that names the newest continuation of its sweep.</summary>
    public static async Task<ParseResult> FollowAsync(
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        // A deletion only hits what it names, and a Sweep in Python stays the one that it was.
        var isLiteral = arguments.CommandResult.Command.Name == "delete" || terminal.MessageFormat == OutputFormat.Json;
        Argument[] naming = [Arguments.Sweep, Arguments.SweepOrTrial, DownloadCommand.Address];
        var named = naming
            .Select(arguments.GetResult)
            .OfType<ArgumentResult>()
            .SelectMany(result => result.Tokens)
            .FirstOrDefault();
        if (isLiteral || named?.Value.Split('@')[0] is not { } id || !SweepId.IsValid(id))
        {
            return arguments;
        }

        try
        {
            using var connection = NearestServer.Connect(arguments, cancel, id);
            var newest = await connection.FindNewest(id);
            if (newest == id || !SweepId.AreNumberedAlike(id, newest))
            {
                return arguments;
            }

            terminal.WriteRemark($"{id} has continued as {newest}");
            var words = arguments.Tokens.Select(token =>
                ReferenceEquals(token, named) ? newest + token.Value[id.Length..] : token.Value
            );
            return arguments.RootCommandResult.Command.Parse([.. words]);
        }
        catch (RpcException)
        {
            return arguments; // the command retries, or reports the error
        }
    }
}
