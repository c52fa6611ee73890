using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The search for the images that a pattern matches. It only enters folders that it has listed, so no pattern leads out of the data set.</summary>
internal static class PatternFiles
{
    /// <summary>Links that lead to each other would otherwise multiply the paths with each folder of the pattern.</summary>
    private const int MostRepeatedFolders = 10_000;

    /// <summary>Lists the matching images lazily.</summary>
    /// <param name="pattern">In the form of <see cref="ImageReader.Normalize"/>, which the matched texts have too.</param>
    /// <exception cref="DatasetException">A matching folder can't be read, or links lead to the same folders too often.</exception>
    public static IEnumerable<(string Path, PatternMatch Match)> Find(
        FolderTree root,
        FilePattern pattern,
        ImageReader reader
    )
    {
        IEnumerable<FolderTree> folders = [root];
        foreach (var level in Enumerable.Range(0, pattern.Depth))
        {
            folders = Check(folders)
                .SelectMany(folder =>
                    level == pattern.DeepLevel
                        ? folder.WithSubfolders()
                        : folder.Folders.Where(inner => pattern.MatchesFolder(level, reader.Normalize(inner.Name)))
                );
        }

        return from folder in Check(folders)
            from path in folder.Images
            where reader.Reads(path)
            let match = pattern.Match(reader.Normalize(root.NameOf(path)))
            where match is not null
            select (path, match);
    }

    private static IEnumerable<FolderTree> Check(IEnumerable<FolderTree> folders)
    {
        HashSet<(ulong Device, ulong Inode)> seen = [];
        var repeated = 0;
        foreach (var folder in folders)
        {
            if (folder.Fault is { } fault)
            {
                throw new DatasetException($"dataset.path: {folder.Path} {fault}.");
            }

            var version = FileVersion.Of(folder.Path);
            if (version.Inode != 0 && !seen.Add((version.Device, version.Inode)) && ++repeated > MostRepeatedFolders)
            {
                throw new DatasetException(
                    $"dataset.path: links lead to the same folders more than {MostRepeatedFolders} times, as in {folder.Path}; remove links that form a loop."
                );
            }

            yield return folder;
        }
    }
}
