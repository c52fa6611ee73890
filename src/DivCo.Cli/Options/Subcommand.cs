using System.CommandLine;
using DivCo.Workers;

namespace DivCo.Cli.Options;

/// <summary>A command of divco, such as <c>run</c>.</summary>
/// <param name="computes">One of <see cref="Computes"/>.</param>
/// <param name="prepare">Prepares the process for the half that a command line computes with. Null if that may be the built-in one.</param>
internal class Subcommand(
    string name,
    Predicate<ParseResult> computes,
    string description,
    Action<ParseResult>? prepare = null
) : Command(name, description)
{
    private readonly Predicate<ParseResult> _computes = computes;

    private readonly Action<ParseResult> _prepare = prepare ?? (_ => TrainingHalf.BuiltIn.PrepareProcess());

    /// <summary>
    /// Returns true if a command line may train, or run a network, with libtorch or in Python.
    /// </summary>
    public static bool WillCompute(ParseResult parsed) =>
        parsed.CommandResult.Command is Subcommand command
        && parsed.Action == command.Action
        && command._computes(parsed);

    /// <summary>Prepares the process for a command line that <see cref="WillCompute"/>. That may restart it.</summary>
    public static void PrepareProcess(ParseResult parsed) =>
        ((Subcommand)parsed.CommandResult.Command)._prepare(parsed);
}
