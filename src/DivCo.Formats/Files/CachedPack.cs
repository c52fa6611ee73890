namespace DivCo.Formats;

/// <summary>A pack of images in the cache.</summary>
/// <param name="HasSource">True if the files from which the pack was made still exist. Otherwise it's data, not cache.</param>
public sealed record CachedPack(string Path, bool HasSource) : DeletionRequest(Path);
