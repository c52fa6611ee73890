using DivCo.Formats;

namespace DivCo.Images.Folders;

/// <summary>Files or folders that neither training nor evaluation uses, and the reason.</summary>
/// <param name="What">The word for what is counted: image, file or folder.</param>
/// <param name="Reason">The reason, worded to follow the count, as in "3 images without a partner".</param>
/// <param name="Examples">Paths of the first few ignored files or folders, relative to the data set's folder.</param>
public sealed record IgnoredFiles(int Count, string What, string Reason, IReadOnlyList<string> Examples)
{
    private const int MostExamples = 3;
    private const string Unmatched = "that no pattern matches";
    private const string OfTest = "of the test set, which a sweep only uses if a pattern names it";

    public override string ToString() => $"{CountText.Format(Count, What)} {Reason}: {string.Join(", ", Examples)}";

    /// <param name="places">All that is ignored.</param>
    private static IgnoredFiles Create(string what, string reason, List<string> places, int count) =>
        new(count, what, reason, places.Count > MostExamples ? [.. places.Take(MostExamples), "..."] : places);

    /// <summary>Counts the files and subfolders of a data set's folder that neither training nor evaluation uses.</summary>
    /// <param name="layouts">The images that training and evaluation use.</param>
    internal static IReadOnlyList<IgnoredFiles> Find(FolderTree root, params IReadOnlyList<FolderLayout> layouts)
    {
        var taken = layouts
            .SelectMany(layout => layout.Files.Concat(layout.Copies))
            .SelectMany(file => file.Paths)
            .ToHashSet();
        var lone = layouts.SelectMany(layout => layout.WithoutPartner).ToHashSet();
        var entered = new HashSet<string> { root.Path };
        foreach (var path in taken.Concat(lone))
        {
            var folder = Path.GetDirectoryName(path)!;
            while (entered.Add(folder))
            {
                folder = Path.GetDirectoryName(folder)!;
            }
        }

        return
        [
            .. from found in Below(root, taken, lone, entered)
            group found by (found.What, Reason: IsOfTest(found) ? OfTest : found.Reason) into alike
            let places = alike.Select(found => Path.GetRelativePath(root.Path, found.Path)).ToList()
            select Create(alike.Key.What, alike.Key.Reason, places, alike.Sum(found => found.Count)),
        ];

        bool IsOfTest(Found found) => found.Reason == Unmatched && TestFolders.Contain($"{root.NameOf(found.Path)}/");
    }

    private static IEnumerable<Found> Below(
        FolderTree folder,
        HashSet<string> taken,
        HashSet<string> lone,
        HashSet<string> entered
    )
    {
        foreach (var file in folder.Files.Where(file => !taken.Contains(file)))
        {
            yield return lone.Contains(file) ? new Found(file, 1, "image", "without a partner") : Find(file);
        }

        foreach (var system in folder.SystemFolders)
        {
            yield return new Found(system.Path, 1, "folder", "created by the system");
        }

        foreach (var inner in folder.Folders)
        {
            var found = entered.Contains(inner.Path) ? Below(inner, taken, lone, entered) : [Find(inner)];
            foreach (var one in found)
            {
                yield return one;
            }
        }
    }

    private static Found Find(string file)
    {
        if (FileKinds.IsInCloud(file))
        {
            return new Found(file, 1, "image", "that iCloud hasn't downloaded yet");
        }

        if (FileKinds.IsSystemFile(file))
        {
            return new Found(file, 1, "file", "created by the system");
        }

        if (!FileKinds.IsImage(file))
        {
            return new Found(file, 1, "file", "other than PNG, JPEG and WebP");
        }

        return new Found(file, 1, "image", Unmatched);
    }

    private static Found Find(FolderTree folder)
    {
        if (folder.Fault is not null)
        {
            var reason = FileKinds.HasBrokenName(folder.Name) ? "whose name isn't UTF-8" : "that can't be read";
            return new Found(folder.Path, 1, "folder", reason);
        }

        var images = folder.WithSubfolders().Sum(one => one.Images.Count);
        if (images == 0)
        {
            return new Found(folder.Path, 1, "folder", "without images");
        }

        return new Found(folder.Path, images, "image", Unmatched);
    }

    private sealed record Found(string Path, int Count, string What, string Reason);
}
