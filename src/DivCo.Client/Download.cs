using DivCo.Formats;

namespace DivCo.Client;

/// <summary>The result of a download.</summary>
/// <param name="Path">The new folder or file.</param>
/// <param name="Files">Number of files in it.</param>
public sealed record Download(string Path, int Files, IReadOnlyList<LeftOutFile> LeftOut)
{
    /// <summary>The step of a downloaded checkpoint. Null for a whole sweep.</summary>
    public int? Step { get; init; }
}

/// <summary>A file or folder that a download lacks.</summary>
/// <param name="Path">Its path in the cluster's results.</param>
/// <param name="Lost">True if the sweep should have it. False if the sweep has dropped it, for example.</param>
public sealed record LeftOutFile(string Path, string Reason, bool Lost)
{
    public override string ToString() => HiddenCharacters.Reveal($"{Path} {Reason}");
}
