using DivCo.Formats;
using DivCo.Images.Folders;

namespace DivCo.Images.Packs;

/// <summary>The files of one source in the cache. Only the holder of the lock may change them.</summary>
/// <param name="Root">The cache folder.</param>
/// <param name="Key">Start of the files' names, a hash of <see cref="CachedSource.Title"/>.</param>
internal sealed record CacheFiles(string Root, string Key)
{
    public const int KeyLength = 32;

    public string Folder => FolderIn(Root);

    /// <summary>The <see cref="CacheEntry"/>.</summary>
    public string Entry => $"{Folder}/{Key}.entry";

    /// <summary>The <see cref="ScanJournal"/>.</summary>
    public string Journal => $"{Folder}/{Key}.journal";

    /// <summary>The pack while it's being written.</summary>
    public string Unfinished => $"{Folder}/{Key}.unfinished";

    /// <summary>The last progress report of the process that writes the pack.</summary>
    public string Progress => $"{Folder}/{Key}.progress";

    public static string FolderIn(string root) => Path.Combine(root, "packs");

    /// <summary>Lists the files of all sources that a cache has seen.</summary>
    public static IEnumerable<CacheFiles> List(string root) =>
        CacheContents.ListFiles(FolderIn(root), "*.lock").Select(file => new CacheFiles(root, file.Name[..KeyLength]));

    public string PathOfPack(string sha256) => $"{Folder}/{sha256}{Pack.Ending}";

    /// <summary>Takes the lock, until the result is disposed or the process ends.</summary>
    /// <exception cref="IOException">Another thread or process has it, or the cache can't be written.</exception>
    public FileStream TakeLock() =>
        new($"{Folder}/{Key}.lock", FileMode.OpenOrCreate, FileAccess.Write, FileShare.None);

    /// <summary>Deletes the outdated pack of this source, unless another source has the same one.</summary>
    public void DropPack(string? sha256)
    {
        if (
            sha256 is not null
            && List(Root).All(other => other == this || CacheEntry.Read(other.Entry)?.Pack != sha256)
        )
        {
            Deletion.Delete(new CachedPack(PathOfPack(sha256), HasSource: true));
        }
    }
}
