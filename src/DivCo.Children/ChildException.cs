using DivCo.Engine.Training;

namespace DivCo.Children;

/// <summary>Thrown when the child process of a user's step fails. The child can't be used afterwards.</summary>
/// <param name="message">One line that says what is wrong. A traceback or the child's last output may follow.</param>
public sealed class ChildException(ChildFault fault, string message, Exception? inner = null)
    : ProcessException(message, inner)
{
    private const int MaxLength = 8000;
    private const int ShownLines = 30;

    public ChildFault Fault => fault;

    /// <summary>True if this machine lacks a permission, a package or a file that another one may have.</summary>
    public bool IsMissing { get; init; }

    /// <summary>True for an exception of the user's code that may not come again, such as an OSError.</summary>
    public bool IsTemporary { get; init; }

    /// <summary>True if the user's code would fail in the same way in a new child.</summary>
    public bool IsLasting => IsCodeError && !(Fault == ChildFault.Raised && IsTemporary);

    /// <summary>True if an audit has refused the step. Its state can still be saved, as an inexact one.</summary>
    public bool IsFailedAudit { get; init; }

    /// <summary>True if the loop doesn't report a metric that its sweep ranks by.</summary>
    public bool LacksGoal { get; init; }

    /// <summary>True if the step's own Dataset can't give a row. The trial can go on once its file is fixed.</summary>
    public bool IsBadRow { get; init; }

    /// <summary>True if a shard that runs without the others has raised it, perhaps only because their parts of a collective were made up.</summary>
    public bool NeedsShards { get; init; }

    /// <summary>The step whose samples or metrics have failed. Null if the training has failed.</summary>
    public int? MeasuredStep { get; } = inner is ChildException cause ? cause.MeasuredStep : MeasuringScope.Step;

    /// <summary>True if the user's code has raised an exception or broken a rule.</summary>
    public bool IsCodeError => Fault is ChildFault.Refused or ChildFault.Raised;

    /// <summary>Returns a refusal that <see cref="IsMissing"/>.</summary>
    public static ChildException Missing(string message, Exception? inner = null) =>
        new(ChildFault.Refused, message, inner) { IsMissing = true };

    /// <summary>Returns the crash of a process, with its last lines.</summary>
    /// <param name="exitCode">Null if it's unknown.</param>
    internal static ChildException Ended(string title, int? exitCode, IReadOnlyList<string> printed, Exception? inner)
    {
        const int Aborted = ForkedProcess.Signalled + 6;
        const int Killed = ForkedProcess.Signalled + 9;
        var uncaught = exitCode == Aborted ? FindUncaught(printed) : null;
        var cause = exitCode switch
        {
            null => "doesn't answer",
            Killed => "was killed, perhaps because the machine ran out of memory",
            > ForkedProcess.Signalled => $"has crashed with signal {exitCode - ForkedProcess.Signalled}",
            _ => $"has ended with exit code {exitCode}",
        };
        var headline = uncaught is null ? $"{title} {cause}" : $"{title} {cause}: {uncaught}";
        string[] lines = [headline, .. exitCode == Killed ? [] : printed.TakeLast(ShownLines)];
        return new(ChildFault.Crash, Shorten(string.Join('\n', lines)), inner);
    }

    /// <summary>Returns this exception with the name of the shard that it comes from.</summary>
    public ChildException InShard(int shard) =>
        new(Fault, $"shard {shard}: {Message}", this)
        {
            IsMissing = IsMissing,
            IsTemporary = IsTemporary,
            IsBadRow = IsBadRow,
            IsFailedAudit = IsFailedAudit,
        };

    /// <summary>Keeps the start of a message, and the end of its traceback.</summary>
    public static string Shorten(string message) =>
        message.Length <= MaxLength ? message : $"{message[..(MaxLength / 2)]}\n...\n{message[^(MaxLength / 2)..]}";

    /// <summary>Returns the message of an exception of C++ that nothing has caught. After a GPU's fault, PyTorch's destructors throw those.</summary>
    private static string? FindUncaught(IReadOnlyList<string> printed) =>
        printed.Select(line => line.Split("what():", 2)).LastOrDefault(parts => parts.Length == 2)?[1].Trim();
}
