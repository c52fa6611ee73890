using DivCo.Images.Folders;

namespace DivCo.Images.Packs;

/// <summary>The results of reading a source, other than its pack.</summary>
/// <param name="Sha256">The data set's identity, <see cref="Dataset.Sha256"/>.</param>
/// <param name="Witnesses">Some of the source's files. If one is gone, the pack may be the only copy of the images.</param>
internal sealed record SourceFacts(string Sha256, IReadOnlyList<string> Witnesses)
{
    /// <summary>Null for a built-in data set.</summary>
    public FolderReport? Report { get; init; }

    public IReadOnlyList<SkippedFile> Skipped { get; init; } = [];
}
