namespace DivCo.Children;

/// <summary>The line of JSON that a child gets for a <see cref="ChildRequest"/>.</summary>
/// <param name="Fields">The request itself.</param>
/// <param name="Files">The fields that the line's open files belong to, in their order.</param>
internal sealed record Envelope(string Name, object Fields, IReadOnlyList<string> Files);

/// <summary>The line of JSON with which a child answers.</summary>
/// <param name="Result">Null after an error, or if the request has no result.</param>
/// <param name="Error">Null unless the request has failed.</param>
/// <param name="Collective">Null if the request has ended. Otherwise the child waits for one byte, and then replies again.</param>
/// <param name="Warnings">Advice that has come up since the last reply. Each text follows the trial's name.</param>
public sealed record Reply<TAnswer>(
    TAnswer? Result,
    ChildError? Error,
    CollectiveCall? Collective,
    IReadOnlyList<string> Warnings
)
    where TAnswer : class
{
    /// <summary>True if the line only shows that a long request advances. The child then waits for one byte, and replies again.</summary>
    public bool IsProgress { get; init; }
}

/// <summary>The fields of a <see cref="ChildException"/>, as a child reports them.</summary>
public sealed record ChildError(
    ChildFault Kind,
    string Message,
    bool IsMissing,
    bool IsTemporary,
    bool IsBadRow,
    bool NeedsShards
);
