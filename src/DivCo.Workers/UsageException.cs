namespace DivCo.Workers;

/// <summary>Thrown if the options of a command don't fit its checkpoint or its files.</summary>
public sealed class UsageException(params string[] errors) : Exception(string.Join('\n', errors))
{
    public IReadOnlyList<string> Errors { get; } = errors;
}
