using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The default patterns of each task: the folders that docs/image-folders.md lists. Their names may be in upper or lower case.</summary>
internal static class UsualFolders
{
    public const StringComparison Comparison = StringComparison.OrdinalIgnoreCase;

    private const int MeasuredFiles = 16;

    private static readonly string[] _trainNames = ["train", "training"];

    /// <summary>If several of these folders exist, the first one is used.</summary>
    private static readonly string[] _testNames = ["test", "val", "valid", "validation"];

    /// <summary>Returns the patterns for a folder. Null if it doesn't have the usual folders of this kind.</summary>
    /// <param name="inputHalf">The value of <c>dataset.input_half</c>.</param>
    public static ImagePatterns? Find(FolderTree root, DatasetKind kind, string? inputHalf = null) =>
        kind switch
        {
            DatasetKind.ImagePairs when inputHalf is not null => FindImages(root, "*"),
            DatasetKind.ImagePairs => FindSides(root) ?? FindPix2Pix(root),
            DatasetKind.ImageDomains => FindSides(root),
            DatasetKind.LabelledImages => FindClasses(root),
        };

    /// <summary>Returns the patterns for the folders A and B. Null if there are none.</summary>
    public static ImagePatterns? FindSides(FolderTree root)
    {
        if (ListSides(_trainNames).Append((Input: "A/*", Target: "B/*")).Where(Exist).ToList() is not [var train, ..])
        {
            return null;
        }

        var test = ListSides(_testNames).FirstOrDefault(Exist);
        return new(Input: Join(train.Input, test.Input), Target: Join(train.Target, test.Target));

        bool Exist((string Input, string Target) sides) => Matches(root, sides.Input) && Matches(root, sides.Target);
    }

    private static IEnumerable<(string Input, string Target)> ListSides(string[] splits) =>
        [
            .. splits.Select(split => ($"{split}A/*", $"{split}B/*")),
            .. splits.Select(split => ($"A/{split}/*", $"B/{split}/*")),
            .. splits.Select(split => ($"{split}/A/*", $"{split}/B/*")),
        ];

    /// <summary>The files of pix2pix's data sets hold two squares side by side.</summary>
    private static ImagePatterns? FindPix2Pix(FolderTree root)
    {
        var sizes = FindTraining(root)
            .Images.Take(MeasuredFiles)
            .Select(path => ImageScan.ReadSize(path, ImageReader.Latest));
        return sizes.All(size => size.Width == 2 * size.Height) ? FindImages(root, "*") : null;
    }

    /// <summary>Returns null if a class would be left out, or if a split would become a class.</summary>
    private static ImagePatterns? FindClasses(FolderTree root)
    {
        var train = FindTraining(root);
        var classes = ListClasses(train);
        if (classes.Count == 0)
        {
            return ListClasses(root).Count == 0 ? FindImages(root, "*") : null;
        }

        var hasFlatSplit = train == root && root.Folders.Any(folder => IsSplit(folder) && folder.Images.Count > 0);
        return !hasFlatSplit && classes.TrueForAll(folder => folder.Images.Count > 0)
            ? FindImages(root, $"{FilePattern.ClassWord}/*")
            : null;

        List<FolderTree> ListClasses(FolderTree parent) =>
            [
                .. from folder in parent.Folders
                where parent != root || !IsSplit(folder)
                where folder.WithSubfolders().Any(one => one.Images.Count > 0)
                select folder,
            ];
    }

    /// <param name="inSplit">The pattern inside the folder of a split.</param>
    private static ImagePatterns? FindImages(FolderTree root, string inSplit)
    {
        var folder = FindTraining(root);
        var train = folder == root ? inSplit : $"{folder.Name}/{inSplit}";
        var test = _testNames.Select(name => $"{name}/{inSplit}").FirstOrDefault(pattern => Matches(root, pattern));
        return Matches(root, train) ? new(Images: Join(train, test)) : null;
    }

    private static FolderTree FindTraining(FolderTree root) =>
        root.Folders.FirstOrDefault(
            folder => _trainNames.Contains(folder.Name, StringComparer.OrdinalIgnoreCase),
            root
        );

    private static bool IsSplit(FolderTree folder) =>
        _trainNames.Concat(_testNames).Contains(folder.Name, StringComparer.OrdinalIgnoreCase);

    private static bool Matches(FolderTree root, string pattern) =>
        PatternFiles
            .Find(root, new(ImageReader.Latest.Normalize(pattern), isValidation: false, Comparison), ImageReader.Latest)
            .Any();

    private static string Join(string train, string? test) => test is null ? train : $"{{{train}|{test}}}";
}
