namespace DivCo.Formats;

/// <summary>
/// The rule for paths that come from a file, a server or a copied folder: they must stay in their folder. Neither their text nor a symbolic link on
/// their way may lead elsewhere. The folder itself may be a link, because the user has chosen it. Nor may they lead to a pipe or a device,
/// which an archive can hold, and which would block its reader.
/// </summary>
public static class FolderBounds
{
    /// <summary>Returns true if a text is the name of a file or folder, and no path.</summary>
    public static bool IsName(string text) =>
        text is not ("" or "." or "..") && !text.AsSpan().ContainsAny(Path.GetInvalidFileNameChars());

    /// <summary>Returns true if the text of a relative path leads to something below its folder. Doesn't touch the disk.</summary>
    public static bool IsBelow(string path)
    {
        var names = path.Split('/', StringSplitOptions.RemoveEmptyEntries).Where(name => name != ".").ToList();
        return !Path.IsPathRooted(path) && names.Count > 0 && names.TrueForAll(IsName);
    }

    /// <summary>Returns true for a link, a pipe, a socket or a device.</summary>
    public static bool IsIrregular(string path) => IsLink(path) || IsSpecial(path);

    /// <summary>Returns the path of a file that its caller is about to open. It may be a link, or missing.</summary>
    /// <exception cref="OutsideFolderException">The path leads to a pipe, a socket or a device.</exception>
    public static string RequireRegular(string path) =>
        IsSpecial(path)
            ? throw new OutsideFolderException(
                $"{path} is a pipe, a socket or a device; remove it, or restore the regular file"
            )
            : path;

    /// <summary>Returns the full path of something in a folder, which needn't exist.</summary>
    /// <param name="path">A path below the folder: relative to it, or starting with it.</param>
    /// <exception cref="OutsideFolderException">The path leaves the folder, has a link, or is no regular file or folder.</exception>
    public static string Resolve(string folder, string path)
    {
        var root = Path.TrimEndingDirectorySeparator(Path.GetFullPath(folder));
        string[] spellings = [$"{folder.TrimEnd('/')}/", $"{root.TrimEnd('/')}/"];
        var start = Array.Find(spellings, one => path.StartsWith(one, StringComparison.Ordinal)) ?? "";
        var relative = path[start.Length..];
        if (!IsBelow(relative))
        {
            throw new OutsideFolderException($"'{Violation.Shorten(path)}' is not a path in {folder}");
        }

        var resolved = root;
        foreach (var name in relative.Split('/', StringSplitOptions.RemoveEmptyEntries))
        {
            resolved = Path.Combine(resolved, name);
            if (IsLink(resolved))
            {
                throw CreateRefusal(resolved, folder);
            }
        }

        return RequireRegular(resolved);
    }

    /// <summary>Like <see cref="Resolve"/>, but also checks everything below the path.</summary>
    /// <inheritdoc cref="Resolve" path="/param|/exception"/>
    public static string ResolveTree(string folder, string path)
    {
        var tree = Resolve(folder, path);
        var options = new EnumerationOptions { RecurseSubdirectories = true, AttributesToSkip = FileAttributes.None };
        var entries = Directory.Exists(tree) ? Directory.EnumerateFileSystemEntries(tree, "*", options) : [];
        if (entries.FirstOrDefault(IsIrregular) is { } irregular)
        {
            throw CreateRefusal(RequireRegular(irregular), folder);
        }

        return tree;
    }

    private static bool IsLink(string path) => new FileInfo(path).LinkTarget is not null;

    private static bool IsSpecial(string path) => OperatingSystem.IsLinux() && PrivateFolder.IsSpecialFile(path);

    private static OutsideFolderException CreateRefusal(string link, string folder) =>
        new(
            $"{link} is a link, and divco follows no links in {folder}; remove the link, or replace it with a copy of its target"
        );
}
