using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The default patterns of each task: the folders that docs/image-folders.md lists. Their names may be in upper or lower case.</summary>
/// <param name="validatesOnTest">True to prefer a folder named test as the validation set.</param>
internal sealed class UsualFolders(FolderTree root, bool validatesOnTest = false)
{
    public const StringComparison Comparison = StringComparison.OrdinalIgnoreCase;

    private const int MeasuredFiles = 16;

    private static readonly string[] _trainNames = ["train", "training"];

    private static readonly string[] _otherNames = [TestFolders.Name, "val", "valid", "validation"];

    /// <summary>If several of these folders exist, the first one is used.</summary>
    private readonly string[] _validationNames = validatesOnTest ? _otherNames : _otherNames[1..];

    /// <summary>Returns true for a folder such as train or trainA.</summary>
    public static bool IsOfTraining(string folder) => folder.StartsWith(_trainNames[0], Comparison);

    /// <summary>Returns the patterns for a folder. Null if it doesn't have the usual folders of this kind.</summary>
    /// <param name="inputHalf">The value of <c>dataset.input_half</c>.</param>
    public ImagePatterns? Find(DatasetKind kind, string? inputHalf = null) =>
        kind switch
        {
            DatasetKind.ImagePairs when inputHalf is not null => FindImages("*"),
            DatasetKind.ImagePairs => FindSides() ?? FindPix2Pix(),
            DatasetKind.ImageDomains => FindSides(),
            DatasetKind.LabelledImages => FindClasses(),
        };

    /// <summary>Returns the patterns for the folders A and B. Null if there are none.</summary>
    public ImagePatterns? FindSides()
    {
        if (ListSides(_trainNames).Append((Input: "A/*", Target: "B/*")).Where(Exist).ToList() is not [var train, ..])
        {
            return null;
        }

        var test = ListSides(_validationNames).FirstOrDefault(Exist);
        return new(Input: Join(train.Input, test.Input), Target: Join(train.Target, test.Target));

        bool Exist((string Input, string Target) sides) => Matches(sides.Input) && Matches(sides.Target);
    }

    private static IEnumerable<(string Input, string Target)> ListSides(string[] splits) =>
        [
            .. splits.Select(split => ($"{split}A/*", $"{split}B/*")),
            .. splits.Select(split => ($"A/{split}/*", $"B/{split}/*")),
            .. splits.Select(split => ($"{split}/A/*", $"{split}/B/*")),
        ];

    /// <summary>The files of pix2pix's data sets hold two squares side by side.</summary>
    private ImagePatterns? FindPix2Pix()
    {
        var sizes = FindTraining()
            .Images.Take(MeasuredFiles)
            .Select(path => ImageScan.ReadSize(path, ImageReader.Latest));
        return sizes.All(size => size.Width == 2 * size.Height) ? FindImages("*") : null;
    }

    /// <summary>Returns null if a class would be left out, or if a split would become a class.</summary>
    private ImagePatterns? FindClasses()
    {
        var train = FindTraining();
        var classes = ListClasses(train);
        if (classes.Count == 0)
        {
            return ListClasses(root).Count == 0 ? FindImages("*") : null;
        }

        var hasFlatSplit = train == root && root.Folders.Any(folder => IsSplit(folder) && folder.Images.Count > 0);
        return !hasFlatSplit && classes.TrueForAll(folder => folder.Images.Count > 0)
            ? FindImages($"{FilePattern.ClassWord}/*")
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
    private ImagePatterns? FindImages(string inSplit)
    {
        var folder = FindTraining();
        var train = folder == root ? inSplit : $"{folder.Name}/{inSplit}";
        var test = _validationNames.Select(name => $"{name}/{inSplit}").FirstOrDefault(pattern => Matches(pattern));
        return Matches(train) ? new(Images: Join(train, test)) : null;
    }

    private FolderTree FindTraining() =>
        root.Folders.FirstOrDefault(
            folder => _trainNames.Contains(folder.Name, StringComparer.OrdinalIgnoreCase),
            root
        );

    private static bool IsSplit(FolderTree folder) =>
        _trainNames.Concat(_otherNames).Contains(folder.Name, StringComparer.OrdinalIgnoreCase);

    private bool Matches(string pattern) =>
        PatternFiles
            .Find(root, new(ImageReader.Latest.Normalize(pattern), isValidation: false, Comparison), ImageReader.Latest)
            .Any();

    private static string Join(string train, string? test) => test is null ? train : $"{{{train}|{test}}}";
}
