namespace DivCo.Cli.Output;

/// <summary>Thrown to end a command with an exit code and messages for the user.</summary>
internal sealed class CommandException(ExitCode code, params string[] errors) : Exception(string.Join('\n', errors))
{
    public ExitCode Code { get; } = code;

    public IReadOnlyList<string> Errors { get; } = errors;
}
