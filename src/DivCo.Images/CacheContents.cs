using DivCo.Formats;
using DivCo.Images.Folders;
using DivCo.Images.Packs;

namespace DivCo.Images;

/// <summary>The files in a <see cref="CacheFolder"/>.</summary>
public static class CacheContents
{
    /// <summary>Lists the packs of a cache, and then sums of its other files.</summary>
    public static IReadOnlyList<CacheItem> List(string root)
    {
        var entries = CacheFiles.List(root).Select(files => CacheEntry.Read(files.Entry)).OfType<CacheEntry>().ToList();
        var files = ListFiles(CacheFiles.FolderIn(root), "*").ToLookup(file => file.Extension == Pack.Ending);
        return
        [
            .. from pack in files[true].OrderBy(pack => pack.Name, StringComparer.Ordinal)
            let own = entries.FindAll(entry => entry.Pack + Pack.Ending == pack.Name)
            let content = string.Join("; ", own.Select(entry => entry.Title).DefaultIfEmpty("unknown images"))
            select new CacheItem(
                pack.FullName,
                pack.Length,
                content,
                !own.Exists(entry => entry.Facts.Witnesses.All(ImageScan.HasContent))
            ),
            Sum(CacheFiles.FolderIn(root), files[false], "lists of files, and unfinished packs"),
            Sum(CacheFolder.FeaturesIn(root), ListFiles(CacheFolder.FeaturesIn(root), "*"), "features for evaluation"),
            Sum(CacheFolder.ChecksIn(root), ListFiles(CacheFolder.ChecksIn(root), "*"), "passed checks of code"),
            Sum(
                CacheFolder.StepsIn(root),
                ListTrials(root).SelectMany(trial => trial.EnumerateFiles("*", SearchOption.AllDirectories)),
                "recomputed steps"
            ),
        ];

        static CacheItem Sum(string folder, IEnumerable<FileInfo> files, string content) =>
            new(folder, files.Sum(file => file.Length), content, IsData: false);
    }

    /// <summary>Deletes the files of a cache, except packs that are data or are being written. Trainings keep the packs that they have mapped.</summary>
    /// <exception cref="IOException">A file can't be deleted.</exception>
    public static void Clear(string root)
    {
        foreach (var pack in List(root).Where(item => item.Path.EndsWith(Pack.Ending, StringComparison.Ordinal)))
        {
            Deletion.Delete(new CachedPack(pack.Path, HasSource: !pack.IsData));
        }

        foreach (var files in CacheFiles.List(root))
        {
            CacheFolder.Try(() =>
            {
                using var locked = files.TakeLock();
                if (CacheEntry.Read(files.Entry) is not { } entry || !File.Exists(files.PathOfPack(entry.Pack)))
                {
                    Array.ForEach([files.Entry, files.Journal], CacheFolder.Delete);
                }

                Array.ForEach([files.Unfinished, files.Progress], CacheFolder.Delete);
            });
        }

        foreach (
            var file in ListFiles(CacheFolder.FeaturesIn(root), "*").Concat(ListFiles(CacheFolder.ChecksIn(root), "*"))
        )
        {
            Deletion.Delete(new WorkingFile(file.FullName));
        }

        foreach (var trial in ListTrials(root))
        {
            Deletion.Delete(new WorkingFolder(trial.FullName));
        }
    }

    /// <summary>Lists the files of a subfolder whose names begin with a hash. Others don't belong to the cache.</summary>
    internal static FileInfo[] ListFiles(string folder, string pattern) =>
        Array.FindAll(Directory.Exists(folder) ? new DirectoryInfo(folder).GetFiles(pattern) : [], file =>
            file.Name.TakeWhile(char.IsAsciiHexDigitLower).Count() >= CacheFiles.KeyLength
        );

    private static DirectoryInfo[] ListTrials(string root) =>
        Array.FindAll(
            Directory.Exists(CacheFolder.StepsIn(root))
                ? new DirectoryInfo(CacheFolder.StepsIn(root)).GetDirectories()
                : [],
            trial => UploadName.IsHash(trial.Name)
        );
}

/// <summary>A pack in the cache, or a folder's other files.</summary>
/// <param name="IsData">True for a pack whose source files are gone or unknown. It may be the only copy of its images, and is never cleared.</param>
public sealed record CacheItem(string Path, long Bytes, string Content, bool IsData);
