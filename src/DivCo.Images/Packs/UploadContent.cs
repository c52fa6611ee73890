using System.Security.Cryptography;
using DivCo.Formats;

namespace DivCo.Images.Packs;

/// <summary>Checks of whole files that clients send. A pack of images has its own kind of hash, and a list of packs refers to other files.</summary>
public static class UploadContent
{
    /// <summary>Returns the hash that names a file: that of a pack's index, after checking every sample, or else that of the bytes.</summary>
    /// <param name="name">A name with the file's ending.</param>
    /// <exception cref="InvalidDataException">A pack is damaged. The message completes a sentence about the file.</exception>
    public static string ComputeHash(Stream file, string name)
    {
        file.Position = 0;
        return Path.GetExtension(name) == Pack.Ending
            ? $"{PackIndex.Verify(file).Sha256}"
            : Convert.ToHexStringLower(SHA256.HashData(file));
    }

    /// <summary>Returns the names of the packs that a stored file lists. Empty if it's no list.</summary>
    /// <inheritdoc cref="UploadedImages.ListPacks" path="/exception"/>
    public static IReadOnlyList<string> ListPacks(string path) =>
        Path.GetExtension(path) == UploadedImages.Ending ? UploadedImages.ListPacks(path) : [];

    /// <summary>Reads a whole stored file, and returns true if it has the hash in its name. False if it's missing.</summary>
    /// <exception cref="IOException">The file can't be read.</exception>
    public static bool IsIntact(string path)
    {
        try
        {
            using var file = File.OpenRead(FolderBounds.RequireRegular(path));
            return ComputeHash(file, path) == Path.GetFileNameWithoutExtension(path);
        }
        catch (Exception e) when (e is InvalidDataException or FileNotFoundException or DirectoryNotFoundException)
        {
            return false;
        }
    }
}
