namespace DivCo.Formats;

/// <summary>A checkpoint that a sweep has dropped.</summary>
/// <param name="Later">The newest checkpoint that the trial keeps, after all its bytes were verified on disk. Null if that failed.</param>
/// <param name="IsKept">True if the sweep lists the checkpoint again.</param>
public sealed record OldCheckpoint(string Path, TrainedState Own, TrainedState? Later, bool IsKept)
    : DeletionRequest(Path, SweepFolder.Containing(Path).Root)
{
    /// <summary>Names of the entries in the checkpoint's folder.</summary>
    public IReadOnlyList<string> Files { get; init; } = [];
}
