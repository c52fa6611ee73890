using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The facts about a folder's images from which <c>divco init</c> chooses its settings.</summary>
/// <param name="Images">Number of training images. A pair counts once. For two domains, only the smaller domain is counted.</param>
/// <param name="HeldBack">Number of test images.</param>
public sealed record FolderSurvey(DatasetKind Kind, ImagePatterns Patterns, int Images, int HeldBack)
{
    /// <summary>True if each file holds both images of a pair.</summary>
    public bool IsSideBySide { get; private init; }

    private int SplitVersion { get; init; }

    /// <summary>Finds and counts the images.</summary>
    /// <param name="path">Absolute path of the folder.</param>
    /// <exception cref="DatasetException">The folder doesn't fit the kind or the patterns. The message says what it has.</exception>
    public static FolderSurvey Create(string path, DatasetKind kind, ImagePatterns patterns, int splitVersion)
    {
        var root = FolderTree.Open(path);
        var request = CreateRequest(path, kind, patterns, splitVersion);
        var parts = FolderLayout.Read(root, request).Parts;
        List<int> counts = [.. parts.Select(part => part.Files.Count)];
        var images = kind == DatasetKind.ImageDomains ? counts.Min() : counts.Sum();
        return new(kind, patterns, images, FolderLayout.FindTest(root, request)?.Files.Count() ?? 0)
        {
            SplitVersion = splitVersion,
            IsSideBySide = kind == DatasetKind.ImagePairs && parts[0].Files[0].Target is null,
        };
    }

    /// <summary>Returns true if a folder has the usual folders A and B, such as trainA and trainB.</summary>
    public static bool HasSides(string path) => new UsualFolders(FolderTree.Open(path)).FindSides() is not null;

    /// <summary>Returns true if a folder's classes need no pattern.</summary>
    public static bool HasClasses(string path) =>
        new UsualFolders(FolderTree.Open(path)).Find(DatasetKind.LabelledImages) is not null;

    public static bool HasImages(string path) =>
        FolderTree.Open(path).WithSubfolders().Any(folder => folder.Images.Count > 0);

    /// <inheritdoc cref="FolderSummary.Describe"/>
    public static string Summarise(string path) => FolderSummary.Describe(FolderTree.Open(path));

    /// <summary>
    /// Measures the values of the training images, for each image of a sample. If the result decides on labels, it comes from all images.
    /// </summary>
    /// <inheritdoc cref="Create"/>
    public IReadOnlyList<ValueSurvey> MeasureValues(string path)
    {
        var source = new FolderSource(
            FolderTree.Open(path),
            CreateRequest(path, Kind, Patterns, SplitVersion) with
            {
                ImageSize = 1,
            }
        );
        var some = source.Survey();
        return some.Any(values => values.Labels is not null) ? source.Survey(isComplete: true) : some;
    }

    private static DatasetRequest CreateRequest(
        string path,
        DatasetKind kind,
        ImagePatterns patterns,
        int splitVersion
    ) =>
        new(ImageFolder.DatasetName, Split.Train, 32, 3, DataRoot: null)
        {
            Path = path,
            Kind = kind,
            Patterns = patterns,
            SplitVersion = splitVersion,
        };
}
