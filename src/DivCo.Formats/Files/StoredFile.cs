using System.Collections.Concurrent;

namespace DivCo.Formats;

/// <summary>
/// Reader of the files that clients have sent: bundles, weights, packs and lists of packs. Each is named after its hash, and trials and reuse rely
/// on that name. So no reader gets a byte that doesn't match it.
/// </summary>
public static class StoredFile
{
    /// <summary>Checksums of the contents that this process has hashed, by SHA-256. They describe a content, so no change of a file outdates them.</summary>
    private static readonly ConcurrentDictionary<string, BlockChecksums> _hashed = [];

    /// <summary>
    /// Opens a bundle, weights or a list of packs. If it's a stored file, the stream checks every byte, even if the file changes while it's open. Packs
    /// have checksums of their own.
    /// </summary>
    /// <exception cref="StoredFileException">The stored file is missing or damaged. Reading the stream can throw this too.</exception>
    public static Stream OpenRead(string path)
    {
        FolderBounds.RequireRegular(path);
        if (!IsStored(path))
        {
            return File.OpenRead(path);
        }

        var sha256 = Path.GetFileNameWithoutExtension(path);
        var file = File.Exists(path) ? File.OpenRead(path) : throw new StoredFileException(path, "is missing");
        try
        {
            return new CheckedStream(file, _hashed.GetOrAdd(sha256, _ => Verify(file, sha256)));
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    private static bool IsStored(string path) =>
        Path.GetFileName(Path.GetDirectoryName(path)) == ResultsLayout.UploadsName
        && UploadName.IsHash(Path.GetFileNameWithoutExtension(path));

    private static BlockChecksums Verify(FileStream file, string sha256)
    {
        var checksums = BlockChecksums.Compute(file);
        return checksums.Sha256 == sha256
            ? checksums
            : throw new StoredFileException(file.Name, $"is damaged: its SHA-256 is {checksums.Sha256}");
    }
}
