namespace DivCo.Training.Data.Folders;

/// <summary>A folder with the names of its files and subfolders. The names are read only once, when they are first needed.</summary>
internal sealed class FolderTree(string path)
{
    private readonly Lazy<Names> _names = new(() => Read(path));

    public string Path => path;

    public string Name { get; } = System.IO.Path.GetFileName(path);

    /// <summary>All files, in ordinal order of their names.</summary>
    public IReadOnlyList<string> Files => _names.Value.Files;

    /// <summary>Subfolders to search for images, in ordinal order of their names.</summary>
    public IReadOnlyList<FolderTree> Folders => _names.Value.Folders;

    /// <summary>Subfolders that belong to the operating system or another program. They aren't searched for images.</summary>
    public IReadOnlyList<FolderTree> SystemFolders => _names.Value.OfSystem;

    /// <summary>Reason why the folder can't be read. Null if it's readable.</summary>
    public string? Fault => _names.Value.Fault;

    /// <summary>Images directly in the folder.</summary>
    public IEnumerable<string> Images => Files.Where(FileKinds.IsImage);

    /// <summary>Lists this folder and all folders below it. Follows links, but lists each folder only once, because links can form a cycle.</summary>
    public IEnumerable<FolderTree> WithSubfolders()
    {
        HashSet<(ulong Device, ulong Inode)> seen = [];
        Queue<FolderTree> next = new([this]);
        while (next.TryDequeue(out var folder))
        {
            var version = FileVersion.Of(folder.Path);
            if (version.Inode == 0 || seen.Add((version.Device, version.Inode)))
            {
                yield return folder;
                folder.Folders.ToList().ForEach(next.Enqueue);
            }
        }
    }

    private static Names Read(string path)
    {
        try
        {
            var files = Directory.GetFiles(path);
            Array.Sort(files, StringComparer.Ordinal);
            var folders = Array.FindAll(Directory.GetDirectories(path), folder => !LeadsUp(folder));
            Array.Sort(folders, StringComparer.Ordinal);
            var all = folders.ToLookup(
                folder => FileKinds.IsSystemFolder(System.IO.Path.GetFileName(folder)),
                folder => new FolderTree(folder)
            );
            return files.Length <= ImageLimits.MaxFiles || files.Count(FileKinds.IsImage) <= ImageLimits.MaxFiles
                ? new Names(files, [.. all[false]], [.. all[true]], Fault: null)
                : new Names([], [], [], $"has more than {ImageLimits.MaxFiles} images; use fewer");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            var advice = path.Contains('\uFFFD')
                ? "its name isn't UTF-8; rename it, for example with convmv"
                : $"{e.Message} Check its permissions";
            return new Names([], [], [], $"cannot be read: {advice}");
        }
    }

    /// <summary>Returns true if a folder is a link to one of its parent folders. Following the link would only find the same images again.</summary>
    private static bool LeadsUp(string folder) =>
        Directory.ResolveLinkTarget(folder, returnFinalTarget: true) is { FullName: var target }
        && folder.StartsWith($"{System.IO.Path.TrimEndingDirectorySeparator(target)}/", StringComparison.Ordinal);

    private sealed record Names(
        IReadOnlyList<string> Files,
        IReadOnlyList<FolderTree> Folders,
        IReadOnlyList<FolderTree> OfSystem,
        string? Fault
    );
}

/// <summary>Classification of files and folders by name: images, other formats and system files.</summary>
internal static class FileKinds
{
    private static readonly string[] _images = [".png", ".jpg", ".jpeg", ".webp"];
    private static readonly string[] _foreign = [".gif", ".bmp", ".tif", ".tiff", ".heic", ".heif", ".avif"];
    private static readonly string[] _unread =
    [
        ".jfif",
        ".jpe",
        ".jp2",
        ".jxl",
        ".ppm",
        ".pgm",
        ".pbm",
        ".pnm",
        ".tga",
        ".psd",
        ".svg",
        ".ico",
        ".exr",
        ".raw",
        ".dng",
        ".cr2",
        ".cr3",
        ".nef",
        ".arw",
        ".orf",
        ".rw2",
    ];
    private static readonly string[] _packed =
    [
        ".zip",
        ".tar",
        ".gz",
        ".tgz",
        ".bz2",
        ".xz",
        ".zst",
        ".7z",
        ".rar",
        ".parquet",
        ".arrow",
        ".tfrecord",
        ".npz",
        ".npy",
        ".h5",
        ".hdf5",
        ".mat",
        ".pkl",
        ".pt",
        ".lmdb",
    ];
    private static readonly string[] _systemFiles = ["thumbs.db", "ehthumbs.db", "desktop.ini", "icon\r"];
    private static readonly string[] _systemFolders =
    [
        "__MACOSX",
        "__pycache__",
        "lost+found",
        "System Volume Information",
        "$RECYCLE.BIN",
        "RECYCLER",
        "@eaDir",
        "#recycle",
        "#snapshot",
        "@Recycle",
        "@Recently-Snapshot",
        "@__thumb",
        "Network Trash Folder",
        "Temporary Items",
    ];

    /// <summary>
    /// Returns true if a file has the extension of an image format. This includes some unsupported formats, so that such files are reported by name.
    /// </summary>
    public static bool IsImage(string path) =>
        !IsSystemFile(path) && (_images.Contains(EndingOf(path)) || IsUnsupportedFormat(path));

    /// <summary>
    /// Returns true if a file is an image in an unsupported format, such as a HEIC photo. Such files are reported as unusable images.
    /// </summary>
    public static bool IsUnsupportedFormat(string path) => _foreign.Contains(EndingOf(path));

    /// <summary>
    /// Returns true if a file is an image in a rare format, such as .tga. Such files don't count as images of the data set. Releases up to 0.3.1
    /// ignored them, and existing data sets must stay the same.
    /// </summary>
    public static bool IsIgnoredFormat(string path) => !IsSystemFile(path) && _unread.Contains(EndingOf(path));

    /// <summary>Returns advice for a file that users must unpack or download before it can be used, such as an archive. Null for other files.</summary>
    public static string? AdviceFor(string path)
    {
        var name = Path.GetFileName(path);
        return IsInCloud(path) ? $"download {name} from iCloud"
            : EndingOf(path) == ".dvc" ? $"run 'dvc pull' to download the images of {name}"
            : _packed.Contains(EndingOf(path))
                ? $"unpack {name} to PNG, JPEG or WebP files, in one folder for each class"
            : null;
    }

    /// <summary>Returns true if a file may be a table with the classes of images.</summary>
    public static bool IsTable(string path) => EndingOf(path) is ".csv" or ".tsv" or ".jsonl";

    /// <summary>Returns true if a folder's name suggests that it holds labels instead of images.</summary>
    public static bool IsForLabels(string name) =>
        name.ToLowerInvariant() is "annotations" or "annotation" or "labels" or "metadata";

    /// <summary>Returns true for files that the operating system or another program created: hidden files, previews and folder settings.</summary>
    public static bool IsSystemFile(string path)
    {
        var name = Path.GetFileName(path);
        return name.StartsWith('.') || _systemFiles.Contains(name.ToLowerInvariant());
    }

    /// <summary>Returns true if a file is a placeholder for an image that iCloud hasn't downloaded yet.</summary>
    public static bool IsInCloud(string path) => EndingOf(path) == ".icloud";

    public static bool IsSystemFolder(string name) =>
        name.StartsWith('.') || _systemFolders.Contains(name, StringComparer.OrdinalIgnoreCase);

    /// <summary>Returns the extension of a file in lower case, with its dot. Empty if there is none.</summary>
    public static string EndingOf(string path) => Path.GetExtension(path).ToLowerInvariant();
}

/// <summary>The meaning of a folder name that stands for a part of a data set, such as train, Test, validation, val_images or trainA.</summary>
/// <param name="Split">The split that the folder holds. Validation images count as test images.</param>
/// <param name="Side">A or B if the folder holds only one side of pairs or domains, such as trainA. Otherwise null.</param>
/// <param name="Rank">
/// Priority if several folders hold the same split: the lowest rank wins. Test comes before val, and exact names such as test come before variants
/// such as test1.
/// </param>
internal sealed record SplitName(Split Split, char? Side, int Rank)
{
    private const int OtherForms = 2;

    /// <summary>Words that name a split, each with its rank. If a data set has both test and validation images, the test images are used.</summary>
    private static readonly Dictionary<string, (Split Split, int Rank)> _words = new()
    {
        ["train"] = (Split.Train, 0),
        ["training"] = (Split.Train, 0),
        ["test"] = (Split.Test, 0),
        ["testing"] = (Split.Test, 0),
        ["eval"] = (Split.Test, 0),
        ["evaluation"] = (Split.Test, 0),
        ["holdout"] = (Split.Test, 0),
        ["val"] = (Split.Test, 1),
        ["valid"] = (Split.Test, 1),
        ["validation"] = (Split.Test, 1),
        ["dev"] = (Split.Test, 1),
    };

    private static readonly string[] _additions =
    [
        "dataset",
        "images",
        "image",
        "imgs",
        "img",
        "photos",
        "data",
        "set",
        "split",
    ];

    /// <summary>Parses a folder name. Null if it doesn't name a split.</summary>
    public static SplitName? Parse(string name)
    {
        if (OfWord(name) is { } whole)
        {
            return whole;
        }

        // trainA, train_A and Test-b hold the images A or B of a split, but "testa" is probably a class.
        var isSide =
            name.Length > 1 && (name[^1] is 'A' or 'B' || (name[^1] is 'a' or 'b' && name[^2] is '_' or '-' or ' '));
        return isSide && OfWord(name[..^1]) is { } split ? split with { Side = char.ToUpperInvariant(name[^1]) } : null;
    }

    private static SplitName? OfWord(string name)
    {
        // Matches val2017, test1, train-images, "Training Set", "train (1)".
        var word = string.Concat(name.ToLowerInvariant().Where(char.IsAsciiLetter));
        var isPlain = name.All(letter =>
            char.IsAsciiLetterOrDigit(letter) || letter is '_' or '-' or ' ' or '(' or ')'
        );
        foreach (var addition in _additions)
        {
            word = word.EndsWith(addition, StringComparison.Ordinal) ? word[..^addition.Length] : word;
            word = word.StartsWith(addition, StringComparison.Ordinal) ? word[addition.Length..] : word;
        }

        if (!isPlain || !_words.TryGetValue(word, out var split))
        {
            return null;
        }

        var isUsual = name is "train" or "test" or "val";
        return new SplitName(split.Split, Side: null, isUsual ? split.Rank : split.Rank + OtherForms);
    }
}
