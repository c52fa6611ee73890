using System.IO.Enumeration;

namespace DivCo.Images.Folders;

/// <summary>A folder with the names of its files and subfolders. The names are read only once, when they are first needed.</summary>
internal sealed class FolderTree(string path)
{
    private static readonly EnumerationOptions _allEntries = new() { AttributesToSkip = 0, IgnoreInaccessible = false };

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

    /// <summary>Images directly in the folder, in ordinal order of their names.</summary>
    public IReadOnlyList<string> Images => field ??= [.. Files.Where(FileKinds.IsImage)];

    /// <summary>Returns the tree of the current <see cref="FolderSnapshot"/>, or a new one.</summary>
    public static FolderTree Open(string path) => FolderSnapshot.GetOrRead(path, () => new FolderTree(path));

    /// <summary>Returns the path of a file or folder below this one, relative to it, such as <c>train/cat/1.png</c>.</summary>
    public string NameOf(string below) => below[path.Length..].TrimStart('/');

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
            var entries = new FileSystemEnumerable<(string Path, bool IsFolder)>(
                path,
                (ref entry) => (entry.ToSpecifiedFullPath(), entry.IsDirectory),
                _allEntries
            ).ToLookup(entry => entry.IsFolder, entry => entry.Path);
            var files = entries[false].ToArray();
            Array.Sort(files, StringComparer.Ordinal);
            var folders = entries[true].Where(folder => !LeadsUp(folder)).ToArray();
            Array.Sort(folders, StringComparer.Ordinal);
            var all = folders.ToLookup(
                folder => FileKinds.IsSystemFolder(System.IO.Path.GetFileName(folder)),
                folder => new FolderTree(folder)
            );
            return new Names(files, [.. all[false]], [.. all[true]], Fault: null);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            var advice = FileKinds.HasBrokenName(path)
                ? "its name isn't UTF-8; rename it, for example with convmv"
                : $"{e.Message} Check its permissions";
            return new Names([], [], [], $"cannot be read: {advice}");
        }
    }

    /// <summary>Returns true if a folder is a link to one of its parent folders. Following the link would only find the same images again.</summary>
    /// <remarks>A folder whose name isn't UTF-8 can't be found again. That is its own fault, and not its parent's.</remarks>
    private static bool LeadsUp(string folder) =>
        Directory.Exists(folder)
        && Directory.ResolveLinkTarget(folder, returnFinalTarget: true) is { FullName: var target }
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
    /// <summary>The end of the advice for formats that divco can't read.</summary>
    public const string OrDataset = "or read such data with a torch Dataset (docs/datasets.md)";

    private static readonly string[] _images = [".png", ".jpg", ".jpeg", ".jfif", ".webp"];
    private static readonly string[] _foreign = [".gif", ".bmp", ".tif", ".tiff", ".heic", ".heif", ".avif"];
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

    /// <summary>Returns true for files that the operating system or another program created: hidden files, previews and folder settings.</summary>
    public static bool IsSystemFile(string path)
    {
        var name = Path.GetFileName(path);
        return name.StartsWith('.') || _systemFiles.Contains(name.ToLowerInvariant());
    }

    /// <summary>Returns true if a path had bytes that aren't UTF-8. .NET has replaced them, so it can't open the path.</summary>
    public static bool HasBrokenName(string path) => path.Contains('\uFFFD');

    /// <summary>Returns true if a file is a placeholder for an image that iCloud hasn't downloaded yet.</summary>
    public static bool IsInCloud(string path) => EndingOf(path) == ".icloud";

    public static bool IsSystemFolder(string name) =>
        name.StartsWith('.') || _systemFolders.Contains(name, StringComparer.OrdinalIgnoreCase);

    /// <summary>Returns the extension of a file in lower case, with its dot. Empty if there is none.</summary>
    public static string EndingOf(string path) => Path.GetExtension(path).ToLowerInvariant();
}
