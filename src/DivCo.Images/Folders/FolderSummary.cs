using System.Text.RegularExpressions;
using DivCo.Formats;

namespace DivCo.Images.Folders;

/// <summary>A summary of a folder's images, grouped by the shape of their paths. It helps users to write patterns, and decides nothing.</summary>
internal static partial class FolderSummary
{
    private const int MostShapes = 16;

    /// <summary>More folders side by side than this become a star.</summary>
    private const int MostFolders = 6;

    /// <summary>A word stays in a shape if at least one in this many names has it.</summary>
    private const int NamesPerWord = 5;

    /// <summary>Returns a line for each of the most frequent shapes, with its count and an example, or says why there are no images.</summary>
    public static string Describe(FolderTree root)
    {
        List<(FolderTree, string[])> folders =
        [
            .. from folder in root.WithSubfolders()
            where folder.Images.Count > 0
            select (folder, root.NameOf(folder.Path).Split('/', StringSplitOptions.RemoveEmptyEntries)),
        ];
        if (folders.Count == 0)
        {
            return root.WithSubfolders().FirstOrDefault(folder => folder.Fault is not null) is { } unreadable
                ? $"{unreadable.Path} {unreadable.Fault}."
                : OtherFormats.Advise(root)
                    ?? $"{root.Path} has no images; add PNG, JPEG or WebP files, {FileKinds.OrDataset}.";
        }

        var all = ListShapes(folders, prefix: "", level: 0).OrderByDescending(shape => shape.Files.Count).ToList();
        var shown = all.Take(MostShapes).OrderBy(shape => shape.Pattern, StringComparer.Ordinal).ToList();
        var width = shown.Max(shape => shape.Pattern.Length);
        List<string> lines =
        [
            $"{root.Path} has these images:",
            .. from shape in shown
            select $"{shape.Files.Count, 8}  {shape.Pattern.PadRight(width)}  such as {root.NameOf(shape.Files[0])}",
        ];
        if (all.Count > MostShapes)
        {
            lines.Add($"{all.Skip(MostShapes).Sum(shape => shape.Files.Count), 8}  others");
        }

        var faulty = root.WithSubfolders().Where(folder => folder.Fault is not null);
        lines.AddRange(faulty.Take(1).Select(folder => $"{folder.Path} {folder.Fault}."));
        return string.Join('\n', lines.Select(HiddenCharacters.EscapeInLine));
    }

    /// <param name="folders">Folders with images, and the names in their paths. The names before <paramref name="level"/> match the prefix.</param>
    private static IEnumerable<Shape> ListShapes(
        List<(FolderTree Folder, string[] Names)> folders,
        string prefix,
        int level
    )
    {
        List<string> files = [.. folders.Where(one => one.Names.Length == level).SelectMany(one => one.Folder.Images)];
        var deeper = folders.FindAll(one => one.Names.Length > level);
        var areMany = deeper.DistinctBy(one => one.Names[level]).Count() > MostFolders;
        return deeper
            .GroupBy(one => areMany ? "*" : one.Names[level])
            .SelectMany(alike => ListShapes([.. alike], $"{prefix}{alike.Key}/", level + 1))
            .Concat(GroupNames(files, prefix));
    }

    /// <summary>Keeps the words that many names share, such as mask, and replaces the others with stars.</summary>
    private static IEnumerable<Shape> GroupNames(List<string> files, string prefix)
    {
        var counts = files
            .SelectMany(file => Word().Matches(Path.GetFileNameWithoutExtension(file)).Select(word => word.Value))
            .CountBy(word => word)
            .ToDictionary();
        return files.GroupBy(FindShape, (shape, alike) => new Shape(prefix + shape, [.. alike]));

        string FindShape(string file)
        {
            var stem = Word()
                .Replace(Path.GetFileNameWithoutExtension(file), word => IsCommon(word) ? word.Value : "*");
            return SeveralStars().Replace(stem, "*") + Path.GetExtension(file);
        }

        bool IsCommon(Match word) =>
            counts[word.Value] >= Math.Max(2, files.Count / NamesPerWord) && !word.Value.All(char.IsDigit);
    }

    [GeneratedRegex(@"[\p{L}\p{N}]+")]
    private static partial Regex Word();

    [GeneratedRegex(@"\*([-_. ]\*)+")]
    private static partial Regex SeveralStars();

    private sealed record Shape(string Pattern, List<string> Files);
}
