namespace DivCo.Workers;

/// <summary>The result of an export.</summary>
/// <param name="Files">The names of its files.</param>
public sealed record ExportedFiles(IReadOnlyList<string> Files)
{
    /// <summary>The attributes of a loop that have large frozen tensors, which checkpoints don't hold. Null for a built-in task.</summary>
    public IReadOnlyList<string>? Frozen { get; init; }

    /// <summary>A sentence for each kind of weights that the files lack.</summary>
    public IReadOnlyList<string> Lacks { get; init; } = [];

    /// <summary>Names the state that the checkpoint lacks. Null if no audit has found any.</summary>
    public string? Warning { get; init; }
}
