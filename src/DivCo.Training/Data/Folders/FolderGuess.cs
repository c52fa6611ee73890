using DivCo.Training.Settings;

namespace DivCo.Training.Data.Folders;

/// <summary>A guess at what a user wants to train, based on a folder of images.</summary>
/// <param name="Kind">
/// Kind of data. Images count as pairs if the folders A and B have the same file names, or if every image is twice as wide as high.
/// </param>
/// <param name="Subfolders">True if the class folders have their images in subfolders.</param>
/// <param name="Images">Number of training images. A pair counts once. For two domains, only the smaller domain is counted.</param>
/// <param name="HeldBack">Number of test images.</param>
public sealed record FolderGuess(DatasetKind Kind, bool Subfolders, int Images, int HeldBack)
{
    private const int MostFiles = 50;

    /// <summary>Number of training images of each class or domain.</summary>
    public IReadOnlyList<int> Parts { get; private init; } = [];

    /// <summary>True if each file holds both images of a pair, so that no folder's name says which one is the input.</summary>
    public bool AreHalves { get; private init; }

    /// <inheritdoc cref="ImageForm.Scales"/>
    public PairScales? Scales { get; private init; }

    /// <summary>Guesses the kind of data in a folder.</summary>
    /// <param name="path">Absolute path of the folder.</param>
    /// <param name="task">The task that the user chose, if any. It decides the kind.</param>
    /// <exception cref="DatasetException">The folder can't be used for training. The message says how to fix the folder.</exception>
    public static FolderGuess Create(string path, string? task = null)
    {
        var root = FolderTree.Open(Path.TrimEndingDirectorySeparator(path));
        var request = CreateRequest(path);
        if (task == Tasks.Unpaired)
        {
            return Create(root, request with { Kind = DatasetKind.ImageDomains });
        }

        var areClasses = task == Tasks.ClassConditional;
        var domains = areClasses ? null : Read(root, request with { Kind = DatasetKind.ImageDomains }, _ => true);
        var asPairs = request with { Kind = DatasetKind.ImagePairs };
        var hasResolutions = !areClasses && new LayoutReader(root, asPairs).HasResolutions();
        if (task == Tasks.Paired || hasResolutions)
        {
            return Create(root, asPairs) with { AreHalves = domains is null && !hasResolutions };
        }

        var sides = domains is null ? [] : FolderLayout.Read(root, request with { Kind = domains.Kind }).Parts;
        if (sides is [var a, _])
        {
            SuspectFolders.CheckLetters(root, a);
        }

        if (!areClasses && Read(root, asPairs, layout => ArePairs(layout, domains)) is { } pairs)
        {
            return pairs with { AreHalves = domains is null };
        }

        if (domains is null)
        {
            return ReadClasses(root, request with { Kind = DatasetKind.LabelledImages }, areChosen: areClasses);
        }

        SuspectFolders.CheckDomains(root, sides);
        return domains;
    }

    /// <summary>
    /// Measures the values of the training images, for each image of a sample. If the result decides on labels, it comes from all images.
    /// </summary>
    /// <inheritdoc cref="Create(string, string)"/>
    public IReadOnlyList<ValueSurvey> Survey(string path)
    {
        var source = new FolderSource(
            FolderTree.Open(Path.TrimEndingDirectorySeparator(path)),
            CreateRequest(path) with
            {
                Kind = Kind,
                ImageSize = Scales?.Factor ?? 1,
                HasStep = true, // the trial isn't known yet
                Subfolders = Subfolders,
            }
        );
        var some = source.Survey();
        return some.Any(values => values.Labels is not null) ? source.Survey(isComplete: true) : some;
    }

    private static DatasetRequest CreateRequest(string path) =>
        new(ImageFolder.DatasetName, Split.Train, 32, 3, DataRoot: null) { Path = path };

    /// <param name="areChosen">True if the user has said that the folders are classes.</param>
    private static FolderGuess ReadClasses(FolderTree root, DatasetRequest request, bool areChosen)
    {
        // A single class with subfolders is more likely a folder around the data set, as archives create it.
        var deeper = request with { Subfolders = true };
        if (FolderLayout.Find(root, request) is null && FolderLayout.Find(root, deeper)?.Parts.Count > 1)
        {
            request = deeper;
        }

        // If no kind of data fits, this throws the error for classes, which most folders are meant to hold.
        var layout = FolderLayout.Read(root, request);
        if (!areChosen)
        {
            SuspectFolders.CheckClasses(root, layout.Parts);
        }

        return Create(root, request);
    }

    private static FolderGuess? Read(FolderTree root, DatasetRequest request, Func<FolderLayout, bool> isMeant)
    {
        try
        {
            return isMeant(FolderLayout.Read(root, request)) ? Create(root, request) : null;
        }
        catch (DatasetException)
        {
            return null;
        }
    }

    private static FolderGuess Create(FolderTree root, DatasetRequest request)
    {
        var parts = FolderLayout.Read(root, request).Parts;
        var images =
            request.Kind == DatasetKind.ImageDomains
                ? parts.Min(part => part.Files.Count)
                : parts.Sum(part => part.Files.Count);
        return new FolderGuess(request.Kind!.Value, request.Subfolders, images, CountTest(root, request))
        {
            Parts = [.. parts.Select(part => part.Files.Count)],
            Scales = PairScales.Find(parts[0].Files),
        };
    }

    private static int CountTest(FolderTree root, DatasetRequest request) =>
        FolderLayout.Find(root, request with { Split = Split.Test })?.Files.Count() ?? 0;

    /// <param name="domains">The guess if the folders A and B were two domains. Null if there are no such folders.</param>
    private static bool ArePairs(FolderLayout layout, FolderGuess? domains)
    {
        if (domains is not null)
        {
            return 2 * layout.Files.Count() >= domains.Images; // a few equal names can be a coincidence
        }

        var sizes = layout.Files.Take(MostFiles).Select(file => ImageDecoder.SizeOf(file.Path)).ToList();
        return sizes.TrueForAll(size => size is { } known && known.Width == 2 * known.Height);
    }
}
