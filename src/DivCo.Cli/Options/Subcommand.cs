using System.CommandLine;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Options;

/// <summary>A command of divco, such as <c>run</c>.</summary>
/// <param name="computes">One of <see cref="Computes"/>.</param>
/// <param name="findWay">Returns the way with which a command line computes. Null if that may be the built-in one.</param>
internal class Subcommand(
    string name,
    Predicate<ParseResult> computes,
    string description,
    Func<ParseResult, TrainingWay>? findWay = null
) : Command(name, description)
{
    private readonly Predicate<ParseResult> _computes = computes;

    private readonly Func<ParseResult, TrainingWay>? _findWay = findWay;

    /// <summary>
    /// Returns true if a command line may train, or run a network, with libtorch or in Python.
    /// </summary>
    public static bool WillCompute(ParseResult parsed) =>
        parsed.CommandResult.Command is Subcommand command
        && parsed.Action == command.Action
        && command._computes(parsed);

    /// <summary>Returns the way for which the process must be prepared, if its command <see cref="WillCompute"/>.</summary>
    public static TrainingWay FindWay(ParseResult parsed) =>
        ((Subcommand)parsed.CommandResult.Command)._findWay?.Invoke(parsed) ?? TrainingWay.BuiltIn;
}
