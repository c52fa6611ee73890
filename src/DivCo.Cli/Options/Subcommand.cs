using System.CommandLine;

namespace DivCo.Cli.Options;

/// <summary>A command of divco, such as <c>run</c>.</summary>
/// <param name="computes">One of <see cref="Computes"/>.</param>
internal class Subcommand(
    string name,
    Predicate<ParseResult> computes,
    string description,
    Predicate<ParseResult>? isForLoop = null
) : Command(name, description)
{
    private readonly Predicate<ParseResult> _computes = computes;

    /// <summary>Returns true if a command line leaves all computing to children in Python.</summary>
    private readonly Predicate<ParseResult> _isForLoop = isForLoop ?? Computes.Never;

    /// <summary>
    /// Returns true if a command line may train, or run a network, with libtorch or in Python.
    /// </summary>
    public static bool WillCompute(ParseResult parsed) =>
        parsed.CommandResult.Command is Subcommand command
        && parsed.Action == command.Action
        && command._computes(parsed);

    /// <summary>Returns true if the process may load libtorch, which needs variables that only take effect at a start.</summary>
    public static bool MayLoadLibtorch(ParseResult parsed) =>
        WillCompute(parsed) && !((Subcommand)parsed.CommandResult.Command)._isForLoop(parsed);
}
