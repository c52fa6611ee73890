using System.IO.Enumeration;

namespace DivCo.Protocol;

/// <summary>
/// The rule for paths that come from a file, a server or a copied folder: they must stay in their folder. Neither their text nor a symbolic link on
/// their way may lead elsewhere. The folder itself may be a link, because the user has chosen it.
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

    public static bool IsLink(string path) => new FileInfo(path).LinkTarget is not null;

    /// <summary>Returns the full path of something in a folder, which needn't exist.</summary>
    /// <param name="path">A path below the folder: relative to it, or starting with it.</param>
    /// <exception cref="OutsideFolderException">The path leaves the folder, or has a link.</exception>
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

        return resolved;
    }

    /// <summary>Like <see cref="Resolve"/>, but also refuses a link anywhere below the path.</summary>
    /// <inheritdoc cref="Resolve" path="/param|/exception"/>
    public static string ResolveTree(string folder, string path)
    {
        var tree = Resolve(folder, path);
        if (Directory.Exists(tree) && FindLink(tree) is { } link)
        {
            throw CreateRefusal(link, folder);
        }

        return tree;
    }

    private static string? FindLink(string tree)
    {
        var options = new EnumerationOptions { RecurseSubdirectories = true, AttributesToSkip = FileAttributes.None };
        var links = new FileSystemEnumerable<string>(tree, (ref entry) => entry.ToFullPath(), options)
        {
            ShouldIncludePredicate = (ref entry) => entry.Attributes.HasFlag(FileAttributes.ReparsePoint),
        };
        return links.FirstOrDefault();
    }

    private static OutsideFolderException CreateRefusal(string link, string folder) =>
        new(
            $"{HiddenCharacters.Reveal(link)} is a link, and divco follows no links in {folder}; remove the link, or replace it with a copy of its target"
        );
}
