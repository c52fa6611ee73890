namespace DivCo.Images;

/// <summary>The hashes by which an image or a pair is recognized in another data set.</summary>
/// <param name="Name">Its name for users.</param>
/// <param name="Hashes">That of its prepared pixels. A folder's image also has that of its file, which is the same for any image size.</param>
public sealed record ImageIdentity(string Name, IReadOnlyList<string> Hashes);
