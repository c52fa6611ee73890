using DivCo.Protocol;

namespace DivCo.Training.Data.Folders;

/// <summary>Files or folders that neither training nor evaluation uses, and the reason.</summary>
/// <param name="What">The word for what is counted: image, file or folder.</param>
/// <param name="Reason">The reason, worded to follow the count, as in "3 images without a partner of the same name".</param>
/// <param name="Examples">Paths of the first few ignored files or folders, relative to the data set's folder.</param>
public sealed record IgnoredFiles(int Count, string What, string Reason, IReadOnlyList<string> Examples)
{
    private const int MostExamples = 3;

    public override string ToString() => $"{CountText.Format(Count, What)} {Reason}: {string.Join(", ", Examples)}";

    /// <param name="places">All that is ignored.</param>
    private static IgnoredFiles Create(string what, string reason, List<string> places, int count) =>
        new(count, what, reason, places.Count > MostExamples ? [.. places.Take(MostExamples), "..."] : places);

    /// <summary>Counts the files and subfolders of a data set's folder that neither training nor evaluation uses.</summary>
    /// <param name="layouts">The images that training and evaluation use.</param>
    internal static IReadOnlyList<IgnoredFiles> Find(FolderTree root, params IEnumerable<FolderLayout> layouts)
    {
        var taken = new HashSet<string>();
        var entered = new HashSet<string> { root.Path };
        var used = layouts.SelectMany(layout => layout.Files).SelectMany(file => file.Paths);
        foreach (var path in used)
        {
            taken.Add(path);
            var folder = Path.GetDirectoryName(path)!;
            while (entered.Add(folder))
            {
                folder = Path.GetDirectoryName(folder)!;
            }
        }

        return
        [
            .. from found in Below(root, taken, entered)
            group found by (found.What, found.Reason) into alike
            let places = alike.Select(found => Path.GetRelativePath(root.Path, found.Path)).ToList()
            select Create(alike.Key.What, alike.Key.Reason, places, alike.Sum(found => found.Count)),
        ];
    }

    private static IEnumerable<Found> Below(FolderTree folder, HashSet<string> taken, HashSet<string> entered)
    {
        var isRead = folder.Files.Any(taken.Contains);
        foreach (var file in folder.Files.Where(file => !taken.Contains(file)))
        {
            yield return Find(file, isRead);
        }

        foreach (var system in folder.SystemFolders)
        {
            yield return new Found(system.Path, 1, "folder", "created by the system");
        }

        foreach (var inner in folder.Folders)
        {
            var found = entered.Contains(inner.Path) ? Below(inner, taken, entered) : [Find(inner, isRead)];
            foreach (var one in found)
            {
                yield return one;
            }
        }
    }

    /// <param name="isRead">True if other files of the same folder are used.</param>
    private static Found Find(string file, bool isRead)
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

        var reason = isRead ? "without a partner of the same name" : "outside the class folders";
        return new Found(file, 1, "image", reason);
    }

    /// <param name="isInClass">True if images directly in the parent folder are used, so that the parent is the folder of a class.</param>
    private static Found Find(FolderTree folder, bool isInClass)
    {
        if (folder.Fault is not null)
        {
            return new Found(folder.Path, 1, "folder", "that can't be read");
        }

        var images = folder.WithSubfolders().Sum(one => one.Images.Count);
        if (images == 0)
        {
            return new Found(folder.Path, 1, "folder", "without images");
        }

        var reason = isInClass
            ? "in subfolders of a class (dataset.subfolders: true includes them)"
            : "in folders that the task doesn't use";
        return new Found(folder.Path, images, "image", reason);
    }

    private sealed record Found(string Path, int Count, string What, string Reason);
}
