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

        var commands = arguments.IsGiven(Arguments.Server)
            ? NextCommands.ForServer(arguments.GetValue(Arguments.Server)!)
            : new() { Results = Arguments.NamesServer(arguments) ? null : Arguments.UsualResults };
        return AddNetworks(commands, arguments);
    }

    /// <summary>Returns the commands for a results folder, even if a server is set.</summary>
    public static NextCommands CreateCommandsForResults(string folder, ParseResult arguments)
    {
        var results = Path.GetFullPath(folder);
        var isDefault = results == Path.GetFullPath(Arguments.UsualResults) && !Arguments.NamesServer(arguments);
        var place = isDefault ? "" : $" --results {Display.QuotePath(results)}";
        return AddNetworks(new(place) { Results = results }, arguments);
    }

    /// <summary>Passes <c>--networks</c> on to the commands that take it, because they can't find the user's classes without it.</summary>
    private static NextCommands AddNetworks(NextCommands commands, ParseResult arguments)
    {
        if (arguments.GetValue(Arguments.Networks) is not { } folder)
        {
            return commands;
        }

        var takers =
            from command in arguments.RootCommandResult.Command.Subcommands
            where command.Options.Contains(Arguments.Networks)
            select command.Name;
        return commands.WithOption($"{Arguments.Networks.Name} {Display.QuotePath(Path.GetFullPath(folder))}", takers);
    }
}
