using DivCo.Protocol;
using DivCo.Training.Data.Folders;
using DivCo.Training.Data.Packs;

namespace DivCo.Training.Data;

/// <summary>The folder for everything that divco can compute again from a user's images and code.</summary>
public static class CacheFolder
{
    /// <summary>Environment variable with the path of the folder.</summary>
    public const string Variable = "DIVCO_CACHE";

    /// <summary>Path of the folder: DIVCO_CACHE, or else <c>divco</c> in the user's cache folder. It may be missing or read-only.</summary>
    public static string Root =>
        Path.GetFullPath(Find(Variable) ?? Path.Combine(Find("XDG_CACHE_HOME") ?? $"{Find("HOME")}/.cache", "divco"));

    /// <summary>Subfolder for the features of real images.</summary>
    public static string Features => FeaturesIn(Root);

    /// <summary>Subfolder of the <see cref="CheckCache"/>.</summary>
    public static string Checks => ChecksIn(Root);

    /// <summary>Subfolder for recomputed steps, with a folder of checkpoints for each trial.</summary>
    public static string Steps => StepsIn(Root);

    /// <summary>Subfolder with the last step that each callback has got of each trial. It's never cleared, or the callbacks would get them again.</summary>
    public static string Bookmarks => Path.Combine(Root, "callbacks");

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
            Sum(FeaturesIn(root), ListFiles(FeaturesIn(root), "*"), "features for evaluation"),
            Sum(ChecksIn(root), ListFiles(ChecksIn(root), "*"), "passed checks of code"),
            Sum(
                StepsIn(root),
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
            Try(() =>
            {
                using var locked = files.TakeLock();
                if (CacheEntry.Read(files.Entry) is not { } entry || !File.Exists(files.PathOfPack(entry.Pack)))
                {
                    Array.ForEach([files.Entry, files.Journal], Delete);
                }

                Array.ForEach([files.Unfinished, files.Progress], Delete);
            });
        }

        foreach (var file in ListFiles(FeaturesIn(root), "*").Concat(ListFiles(ChecksIn(root), "*")))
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

    /// <summary>Uses the cache, which may fail without harm. Returns the error message, or null after success.</summary>
    internal static string? Try(Action use)
    {
        try
        {
            use();
            return null;
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or InvalidDataException or ArgumentOutOfRangeException
            )
        {
            return e.Message; // .NET reports a file that is too large for its file system as an argument out of range
        }
    }

    internal static void Delete(string path) => Try(() => Deletion.Delete(new WorkingFile(path)));

    private static DirectoryInfo[] ListTrials(string root) =>
        Array.FindAll(Directory.Exists(StepsIn(root)) ? new DirectoryInfo(StepsIn(root)).GetDirectories() : [], trial =>
            UploadName.IsHash(trial.Name)
        );

    private static string StepsIn(string root) => Path.Combine(root, "recomputed");

    private static string ChecksIn(string root) => Path.Combine(root, "checks");

    private static string FeaturesIn(string root) => Path.Combine(root, "features");

    private static string? Find(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { Length: > 0 } path ? path : null;
}

/// <summary>A pack in the cache, or a folder's other files.</summary>
/// <param name="IsData">True for a pack whose source files are gone or unknown. It may be the only copy of its images, and is never cleared.</param>
public sealed record CacheItem(string Path, long Bytes, string Content, bool IsData);
