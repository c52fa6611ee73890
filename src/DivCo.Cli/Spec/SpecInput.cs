using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Spec;

/// <summary>Steps that all commands take with the sweep that they have read.</summary>
internal static class SpecInput
{
    /// <summary>Prints the findings of a sweep file, and returns its spec.</summary>
    /// <exception cref="CommandException">The file has errors.</exception>
    public static ResolvedSpec Read(SweepFile file, Terminal terminal)
    {
        WriteFindings(file, terminal);
        return file.Errors.Count == 0 ? file.Resolved : throw new CommandException(ExitCode.Usage);
    }

    /// <summary>Prints the <see cref="SweepFile.Refusals"/> of a sweep that is about to begin.</summary>
    /// <exception cref="CommandException">It has any.</exception>
    public static void ThrowIfRefused(SweepFile file, Terminal terminal) =>
        Read(file.With(file.Refusals, []) with { StepSummary = [], Warnings = [] }, terminal);

    /// <summary>Prints the summary of a sweep's step, and its warnings and errors with line and column.</summary>
    public static void WriteFindings(SweepFile file, Terminal terminal)
    {
        foreach (var line in file.StepSummary)
        {
            terminal.WriteDetail(line);
        }

        foreach (var warning in file.Warnings)
        {
            terminal.Write(file.ToMessage(warning, MessageKind.Warning));
        }

        foreach (var error in file.Errors.Take(SweepLimits.MaxErrors))
        {
            terminal.Write(file.ToMessage(error, MessageKind.Error));
        }

        if (file.Errors.Count - SweepLimits.MaxErrors is > 0 and var more)
        {
            terminal.WriteNotice($"and {CountText.Format(more, "more error")}");
        }
    }

    /// <summary>Returns true if the user chose a server on another machine.</summary>
    public static bool NamesOtherMachine(ParseResult arguments) =>
        Arguments.NamesServer(arguments) && !arguments.GetValue(Arguments.Server)!.IsLoopback;

    /// <summary>
    /// Returns true if a cluster trains the sweep. <c>run</c> always trains on this machine, and <c>submit</c> on a cluster. The other commands expect
    /// a cluster if the user chose a server on another machine.
    /// </summary>
    public static bool IsForCluster(ParseResult arguments) =>
        arguments.CommandResult.Command.Name is var command
        && (command == "submit" || (command != "run" && NamesOtherMachine(arguments)));

    /// <summary>Reports image folders that this machine doesn't have, unless a cluster trains the sweep.</summary>
    public static SweepFile RequireFolders(SweepFile file, ParseResult arguments)
    {
        var command = arguments.CommandResult.Command.Name;
        var advice = command == "validate" ? "; if only a cluster has them, add --server with its address" : "";
        return IsForCluster(arguments) ? file : file.RequireFolders(advice);
    }
}
