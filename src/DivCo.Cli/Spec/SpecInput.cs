using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Cli.Spec;

/// <summary>The spec of a command: the sweep file, with the overrides of the command line.</summary>
internal static class SpecInput
{
    /// <summary>Prints the findings of a sweep file, and returns its spec as written, without defaults.</summary>
    /// <exception cref="CommandException">The file has errors.</exception>
    public static SweepSpec Read(SweepFile file, Terminal terminal)
    {
        WriteFindings(file, terminal);
        return file.Errors.Count == 0 ? file.Spec : throw new CommandException(ExitCode.Usage);
    }

    /// <summary>Prints the warnings and errors of a sweep file, with line and column.</summary>
    public static void WriteFindings(SweepFile file, Terminal terminal)
    {
        foreach (var warning in file.Warnings)
        {
            terminal.Error.WriteLine(warning.ToString(file.Path, "warning"));
        }

        foreach (var error in file.Errors)
        {
            terminal.RelayError(error.ToString(file.Path, "error"));
        }
    }

    /// <summary>
    /// Returns the id that the user gave, or a new random one. The client chooses the id, not the server, so that a repeated call can't
    /// create a second sweep.
    /// </summary>
    public static string Id(ParseResult arguments, SweepSpec spec) =>
        arguments.GetValue(Arguments.Id) ?? SweepId.Create(spec.Name);

    /// <summary>Returns true if the user chose a server on another machine.</summary>
    public static bool NamesOtherMachine(ParseResult arguments) =>
        Arguments.NamesServer(arguments) && !arguments.GetValue(Arguments.Server)!.IsLoopback;

    /// <summary>
    /// Reads and checks the sweep file. Also reports image folders that this machine doesn't have, unless a cluster trains the sweep. <c>run</c>
    /// always trains on this machine, and <c>submit</c> on a cluster. The other commands expect a cluster if the user chose a server on another
    /// machine.
    /// </summary>
    public static SweepFile Load(ParseResult arguments)
    {
        var command = arguments.CommandResult.Command.Name;
        var isForCluster = command == "submit" || (command != "run" && NamesOtherMachine(arguments));
        var file = WithWorkers(SweepFile.Read(arguments.GetValue(Arguments.File)!), arguments);
        var advice = command == "validate" ? "; if only a cluster has them, add --server with its address" : "";
        return isForCluster ? file : file.RequireFolders(advice);
    }

    /// <summary>Applies --workers, which overrides resources.workers, and checks the spec again.</summary>
    private static SweepFile WithWorkers(SweepFile file, ParseResult arguments)
    {
        var workers = arguments.GetValue(Arguments.Workers);
        if (workers == 0 || file.Errors.Any(error => error.Field != "resources.workers"))
        {
            return file;
        }

        var spec = file.Spec.Clone();
        spec.Resources ??= new Resources();
        spec.Resources.Workers = workers;
        var place = new Place(1, 1);
        return file with
        {
            Spec = spec,
            Errors =
            [
                .. SweepSpecRules
                    .Check(spec)
                    .Select(violation => new Finding(place, $"--workers: {violation.Field}", violation.Description)),
            ],
        };
    }
}
