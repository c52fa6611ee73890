using System.CommandLine;
using DivCo.Cli.Output;

namespace DivCo.Cli.Options;

/// <summary>The server or the results folder in which a command line finds its sweep. Suggested commands must name the same.</summary>
internal static class SweepLocation
{
    /// <summary>Returns the commands for the server or the folder of a command line.</summary>
    public static NextCommands CreateCommands(ParseResult arguments)
    {
        if (arguments.IsGiven(Arguments.Results))
        {
            return CreateCommandsForResults(arguments.GetValue(Arguments.Results)!, arguments);
        }

        return arguments.IsGiven(Arguments.Server)
            ? NextCommands.ForServer(arguments.GetValue(Arguments.Server)!)
            : new() { Results = Arguments.NamesServer(arguments) ? null : Arguments.UsualResults };
    }

    /// <summary>Returns the commands for a results folder, even if a server is set.</summary>
    public static NextCommands CreateCommandsForResults(string folder, ParseResult arguments)
    {
        var results = Path.GetFullPath(folder);
        var isDefault = results == Path.GetFullPath(Arguments.UsualResults) && !Arguments.NamesServer(arguments);
        return new(isDefault ? "" : $" --results {Display.QuotePath(results)}") { Results = results };
    }
}
