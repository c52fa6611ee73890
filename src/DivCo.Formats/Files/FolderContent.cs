namespace DivCo.Formats;

/// <summary>The facts on disk that show which sweep a folder has.</summary>
/// <param name="Path">The folder, for messages.</param>
/// <param name="Identity">Null if the folder has none.</param>
/// <param name="HasSpec">True if the folder has a spec.yaml.</param>
public sealed record FolderContent(string Path, string? Identity, bool HasSpec)
{
    /// <summary>Why a sweep may be there although none is visible. Null if what is visible can be trusted.</summary>
    public string? Doubt { get; init; }

    /// <summary>Decides whether the folder belongs to the record with this identity.</summary>
    public Ownership Judge(string? identity) =>
        this switch
        {
            { Doubt: { } doubt } => new(FolderState.Unavailable, doubt),
            { Identity: null, HasSpec: false } => new(FolderState.Removed, $"{Path} was removed or renamed"),
            { Identity: { } found } when found == identity => Ownership.Own,
            _ => new(FolderState.Replaced, $"{Path} was replaced, or another cluster has taken it over"),
        };
}
