namespace DivCo.Training.Data.Folders;

/// <summary>
/// The images that a data set's folder holds, grouped into classes, domains or pairs. <see cref="IgnoredFiles"/> counts all other files. Folders that
/// release 0.3.1 could read must still give the same images, so that trials of that release can resume.
/// </summary>
/// <param name="Parts">The classes in order, the domains A and B, or a single part with all pairs.</param>
/// <param name="Remarks">Assumptions about ambiguous folders, for the user to check.</param>
internal sealed record FolderLayout(IReadOnlyList<FolderPart> Parts, IReadOnlyList<string> Remarks)
{
    /// <summary>
    /// Number of folders (0 to 2) whose names are typical for one side of pairs or domains, such as trainA, input or target. Names such as cats and
    /// dogs don't count.
    /// </summary>
    public int NamedSides { get; init; }

    /// <summary>True if the two files of a pair have only a part of their names in common, such as 1_image.png and 1_mask.png.</summary>
    public bool HasPartialNames { get; init; }

    /// <summary>Finds a task's images in a folder.</summary>
    /// <param name="root">The folder that <c>dataset.path</c> names.</param>
    /// <exception cref="DatasetException">The folder doesn't fit the task. The message says how to change the folder or the settings.</exception>
    public static FolderLayout Read(FolderTree root, DatasetRequest request) =>
        request.Kind switch
        {
            DatasetKind.ImagePairs => new PairLayout(root, request).Pairs(),
            DatasetKind.ImageDomains => new PairLayout(root, request).Domains(),
            _ => new ClassLayout(root, request).Classes(request.Split),
        };

    public IEnumerable<ImageFile> Files => Parts.SelectMany(part => part.Files);
}

/// <summary>Images that belong together: those of a class, those of a domain, or all pairs.</summary>
/// <param name="Name">Name of the class or the domain.</param>
/// <param name="Place">Path of the folder for messages, relative to the data set's folder.</param>
internal sealed record FolderPart(string Name, string Place, IReadOnlyList<ImageFile> Files);

/// <summary>An image file, or the two files of a pair.</summary>
/// <param name="Target">The file with a pair's target image. Null if one file holds both images, or if the data set has no pairs.</param>
internal readonly record struct ImageFile(string Path, string? Target = null)
{
    public IEnumerable<string> Paths => Target is null ? [Path] : [Path, Target];
}

/// <summary>
/// Base class of <see cref="ClassLayout"/> and <see cref="PairLayout"/>. It finds images, and the folders of splits, such as train.
/// </summary>
internal abstract class LayoutReader
{
    private const int DeepestWrapper = 4;

    protected LayoutReader(FolderTree root, DatasetRequest request)
    {
        (Given, Request) = (root, request);
        Root = request.Subfolders ? root : Unwrapped(root);
    }

    /// <summary>The folder that <c>dataset.path</c> names.</summary>
    protected FolderTree Given { get; }

    /// <summary>
    /// The folder that directly contains the splits or classes. Archives often unpack into a folder within a folder, so this can be a subfolder of
    /// <see cref="Given"/>.
    /// </summary>
    protected FolderTree Root { get; }

    protected DatasetRequest Request { get; }

    protected List<string> Remarks { get; } = [];

    /// <summary>Returns true if the folder contains an image, at any depth.</summary>
    protected static bool HoldsImages(FolderTree folder) => folder.WithSubfolders().Any(one => one.Images.Any());

    /// <summary>Returns the images of a class or a domain, in ordinal order of their paths.</summary>
    /// <exception cref="DatasetException">The folder can't be read, or its images are in subfolders.</exception>
    protected IReadOnlyList<string> ImagesOf(FolderTree folder)
    {
        List<FolderTree> folders = Request.Subfolders ? [.. folder.WithSubfolders()] : [folder];
        if (folders.Find(one => one.Fault is not null) is { } unreadable)
        {
            throw Refusal($"{unreadable.Path} {unreadable.Fault}.");
        }

        List<string> images = [.. folders.SelectMany(one => one.Images).Order(StringComparer.Ordinal)];
        if (images.Count > 0)
        {
            return images;
        }

        if (folder.Files.FirstOrDefault(FileKinds.IsIgnoredFormat) is { } unread)
        {
            throw Refusal(
                $"{folder.Path} has no PNG, JPEG or WebP files, only files that end in {FileKinds.EndingOf(unread)}; convert them (for .jfif, renaming to .jpg is enough)."
            );
        }

        return !Request.Subfolders && folder.Folders.FirstOrDefault(inner => HoldsImages(inner)) is { } deeper
            ? throw Refusal(
                $"{folder.Path} has no images itself, but its subfolder {deeper.Name} has; set dataset.subfolders: true to include subfolders, or move the images out of the subfolder."
            )
            : images;
    }

    /// <summary>
    /// Returns the subfolder that holds a split, such as train. If several subfolders fit, returns the one with the most common name. Null if no such
    /// subfolder has images.
    /// </summary>
    protected static FolderTree? SplitIn(FolderTree folder, Split split) =>
        (
            from inner in folder.Folders
            let name = SplitName.Parse(inner.Name)
            where name?.Split == split && name.Side is null
            orderby name.Rank
            select inner
        ).FirstOrDefault(inner => HoldsImages(inner));

    protected string PlaceOf(FolderTree folder) => Path.GetRelativePath(Given.Path, folder.Path);

    protected static DatasetException Refusal(string message, bool isWithoutTestImages = false) =>
        new($"dataset.path: {message}") { IsWithoutTestImages = isWithoutTestImages };

    /// <summary>Skips outer folders that hold nothing useful except a single inner folder. Unpacked archives often have such outer folders.</summary>
    private static FolderTree Unwrapped(FolderTree folder)
    {
        for (var depth = 0; depth < DeepestWrapper; depth++)
        {
            var inner = folder.Images.Any() ? [] : folder.Folders.Where(one => HoldsImages(one)).Take(2).ToList();
            if (inner is not [var only] || only.Images.Any() || SplitName.Parse(only.Name) is not null)
            {
                break;
            }

            folder = only;
        }

        return folder;
    }
}

/// <summary>
/// Reader for labelled images, with one folder for each class: <c>train/CLASS/*</c>, or <c>CLASS/*</c> if there are no splits. Images without class
/// folders form a single class.
/// </summary>
internal sealed class ClassLayout(FolderTree root, DatasetRequest request) : LayoutReader(root, request)
{
    public FolderLayout Classes(Split split)
    {
        var trainBase = TrainingBase();
        var training = ClassesIn(trainBase, Split.Train, folderSplit: Split.Train);
        if (training.Count == 0)
        {
            var files = trainBase.Folders.SelectMany(folder => folder.Files).Concat(trainBase.Files);
            var advice = files.Select(FileKinds.AdviceFor).FirstOrDefault(text => text is not null)
                ?? "add PNG, JPEG or WebP files, in one folder for each class";
            throw Refusal($"{trainBase.Path} has no images and no folders with images; {advice}.");
        }

        if (split == Split.Train)
        {
            Remarks.AddRange(FindMistakes(training, trainBase));
            return new FolderLayout(training, Remarks);
        }

        Remarks.Clear();
        if (TestBase(trainBase) is { } testBase)
        {
            var found = ClassesIn(testBase, split, folderSplit: split);
            return new FolderLayout(MatchClasses(found, training, testBase, trainBase), Remarks);
        }

        var within = ClassesIn(trainBase, split, folderSplit: Split.Train)
            .FindAll(part => training.Exists(known => known.Name == part.Name));
        return within.Count > 0
            ? new FolderLayout(within, Remarks)
            : throw Refusal(
                $"{Root.Path} has no folder named test or val; create one, with a subfolder of test images for each class.",
                isWithoutTestImages: true
            );
    }

    /// <summary>Finds the training class for each class of the test split, and gives the test class the same name.</summary>
    private static List<FolderPart> MatchClasses(
        List<FolderPart> found,
        List<FolderPart> training,
        FolderTree testBase,
        FolderTree trainBase
    )
    {
        var testHasNoClassFolders = AreDirectlyIn(testBase, found);
        if (testHasNoClassFolders && training.Count > 1)
        {
            throw Refusal(
                $"{testBase.Path} has images, but no class folders; put the images into folders named {Listed(training)}.",
                isWithoutTestImages: true
            );
        }

        // If a split has no class folders, all its images form one class with a made-up name. If the other split has only one class too, both are the
        // same class, even though their names differ.
        if (found.Count == 1 && training.Count == 1 && (testHasNoClassFolders || AreDirectlyIn(trainBase, training)))
        {
            return [found[0] with { Name = training[0].Name }];
        }

        return MatchNames(found, training, testBase, trainBase);
    }

    /// <summary>Returns true if the split has a single class, whose images are directly in the split's folder.</summary>
    private static bool AreDirectlyIn(FolderTree splitFolder, List<FolderPart> classes) =>
        classes is [{ Files: [var first, ..] }] && Path.GetDirectoryName(first.Path) == splitFolder.Path;

    /// <summary>Matches test classes with training classes by name. Ignores case and different Unicode forms of the same letter.</summary>
    private static List<FolderPart> MatchNames(
        List<FolderPart> found,
        List<FolderPart> training,
        FolderTree testBase,
        FolderTree trainBase
    )
    {
        var matches = found.ConvertAll(part =>
            (
                Part: part,
                Class: training.Find(known => known.Name == part.Name)
                    ?? training.Find(known => UnicodeNames.AreAlike(known.Name, part.Name))
            )
        );
        var duplicates = matches
            .Where(match => match.Class is not null)
            .GroupBy(match => match.Class!.Name)
            .FirstOrDefault(same => same.Count() > 1);
        if (duplicates is not null)
        {
            throw Refusal(
                $"{testBase.Path} has several folders for the class {duplicates.Key}: {string.Join(", ", duplicates.Select(match => match.Part.Name))}; put their images into one folder."
            );
        }

        if (matches.Count == 0 || matches.Exists(match => match.Class is null))
        {
            throw Refusal(
                $"{testBase.Path} has the classes {Listed(found)}, but {trainBase.Path} has {Listed(training)}; rename the folders so that both have the same classes."
            );
        }

        return matches.ConvertAll(match => match.Part with { Name = match.Class!.Name });
    }

    private static string Listed(List<FolderPart> classes) => string.Join(", ", classes.Select(part => part.Name));

    /// <summary>Returns the folder with the training images: the subfolder train or, if there is none, the data set's whole folder.</summary>
    private FolderTree TrainingBase() =>
        (
            from folder in Root.Folders
            let name = SplitName.Parse(folder.Name)
            where name is { Split: Split.Train, Side: null }
            orderby name.Rank
            select folder
        ).FirstOrDefault(HoldsTraining) ?? Root;

    /// <summary>
    /// Returns true if a folder named train holds the training images. Returns false if it's probably a class, such as "train" next to "bus" and
    /// "car".
    /// </summary>
    private bool HoldsTraining(FolderTree folder)
    {
        var hasClasses = folder.Folders.Any(inner => HoldsImages(inner));
        var isBesideClasses = Root.Folders.Any(other => SplitName.Parse(other.Name) is null && HoldsImages(other));
        return (hasClasses && (folder.Name == "train" || !folder.Images.Any()))
            || (HoldsImages(folder) && !isBesideClasses);
    }

    private FolderTree? TestBase(FolderTree trainBase) =>
        (
            from folder in Root.Folders
            let name = SplitName.Parse(folder.Name)
            where name is { Split: Split.Test, Side: null } && (trainBase != Root || IsHeldBack(folder, trainBase))
            orderby name.Rank
            select folder
        ).FirstOrDefault(folder => HoldsImages(folder));

    /// <summary>Returns true if a folder next to the class folders holds test images. A folder named test can also be a class.</summary>
    private static bool IsHeldBack(FolderTree folder, FolderTree trainBase)
    {
        if (SplitName.Parse(folder.Name) is not { Split: Split.Test, Side: null } || !HoldsImages(folder))
        {
            return false;
        }

        var hasClasses = !folder.Images.Any();
        var isBesideImages =
            trainBase.Images.Any()
            && !trainBase.Folders.Any(other => SplitName.Parse(other.Name) is null && HoldsImages(other));
        return hasClasses || isBesideImages;
    }

    /// <summary>
    /// Finds the folder with a class's images of one split: the class folder itself, or a subfolder such as cat/test. Null if the class has no such
    /// images.
    /// </summary>
    /// <param name="folderSplit">The split to which images directly in the class folder belong.</param>
    private static FolderTree? FindImageFolder(FolderTree classFolder, Split split, Split folderSplit)
    {
        if (split != folderSplit)
        {
            return SplitIn(classFolder, split);
        }

        if (classFolder.Images.Any())
        {
            return classFolder;
        }

        if (SplitIn(classFolder, split) is { } inner)
        {
            return inner;
        }

        // The class has no images of this split. That's fine if it has a folder for the other split. Otherwise, return the class folder anyway, so
        // that the caller reports images in unexpected subfolders.
        var otherSplit = split == Split.Train ? Split.Test : Split.Train;
        return SplitIn(classFolder, otherSplit) is null ? classFolder : null;
    }

    /// <summary>Returns the classes that have images of a split.</summary>
    /// <param name="folder">The folder that contains the class folders.</param>
    /// <param name="folderSplit">The split of all images in this folder, except those in CLASS/train and CLASS/test.</param>
    private List<FolderPart> ClassesIn(FolderTree folder, Split split, Split folderSplit)
    {
        if (folder.Fault is { } fault)
        {
            throw Refusal($"{folder.Path} {fault}.");
        }

        var classes = new List<FolderPart>();
        foreach (var inner in folder.Folders.Where(inner => folder != Root || !IsHeldBack(inner, folder)))
        {
            if (FindImageFolder(inner, split, folderSplit) is not { } imageFolder)
            {
                continue;
            }

            List<ImageFile> images = [.. ImagesOf(imageFolder).Select(path => new ImageFile(path))];
            if (images.Count == 0)
            {
                continue;
            }

            var name = UnicodeNames.Compose(inner.Name);
            if (classes.Exists(other => other.Name == name))
            {
                throw Refusal(
                    $"{folder.Path} has two folders whose names look the same, {name}, but use different Unicode characters; put their images into one folder."
                );
            }

            if (folder == Root && SplitName.Parse(name) is not null)
            {
                Remarks.Add($"{name} is treated as a class; {AdviceFor(SplitName.Parse(name)!)}");
            }

            classes.Add(new FolderPart(name, PlaceOf(imageFolder), images));
        }

        return classes.Count == 0 && split == folderSplit && folder.Images.Any()
            ? [new FolderPart(OnlyClass(), PlaceOf(folder), [.. ImagesOf(folder).Select(path => new ImageFile(path))])]
            : classes;
    }

    /// <summary>Returns remarks about folders that can be read as classes, but probably mean something else.</summary>
    private IEnumerable<string> FindMistakes(List<FolderPart> training, FolderTree trainBase)
    {
        if (training is [var only])
        {
            return FindHiddenClasses(only, trainBase);
        }

        return SceneFolders.FindExample(training, Given.Path) is var (one, other)
            ?
            [
                $"{Listed(training)} are treated as classes, but their files have the same names, such as {one} and {other}; if these are images of the same scenes, rename the folder with the inputs to A and the one with the targets to B, and set task: paired",
            ]
            : FindHiddenSplits(trainBase);
    }

    /// <summary>
    /// Returns remarks if the only class probably consists of several classes. Signs of this are words in the file names, or files and folders with
    /// labels.
    /// </summary>
    private IEnumerable<string> FindHiddenClasses(FolderPart only, FolderTree trainBase)
    {
        if (FileNameWords.Find(only.Files) is { Count: > 0 } words)
        {
            yield return $"all images are of one class, but their file names contain {string.Join(", ", words)}; if these words are classes, put the images of each class into its own folder";
        }

        var tables = Given.Files.Concat(Root.Files).Concat(trainBase.Files).Where(FileKinds.IsTable);
        var folders = Root.Folders.Where(folder => FileKinds.IsForLabels(folder.Name) && !HoldsImages(folder));
        if (tables.Concat(folders.Select(folder => folder.Path)).FirstOrDefault() is { } table)
        {
            yield return $"all images are of one class, and {Path.GetFileName(table)} isn't read; if it lists classes, put the images of each class into its own folder";
        }
    }

    /// <summary>
    /// Returns a remark if two class folders are probably splits, because they have the same subfolders. The names of the two folders don't matter,
    /// since they can be in any language.
    /// </summary>
    private IEnumerable<string> FindHiddenSplits(FolderTree trainBase)
    {
        if (!Request.Subfolders)
        {
            yield break;
        }

        // Ignore subfolders without letters in their names, such as 2023 and 2024, because real classes often have the same ones.
        var named = trainBase.Folders.ToDictionary(
            folder => folder.Name,
            folder => folder.Folders.Select(inner => inner.Name).Where(name => name.Any(char.IsLetter)).ToHashSet()
        );
        var (first, inFirst) = named.FirstOrDefault(one => one.Value.Count > 1);
        var second = named.FirstOrDefault(one => one.Key != first && inFirst?.SetEquals(one.Value) == true).Key;
        if (second is not null)
        {
            yield return $"{first} and {second} are treated as classes, but have the same subfolders, {string.Join(", ", inFirst!.Order(StringComparer.Ordinal))}; if the subfolders are the classes, rename the two folders to train and test";
        }
    }

    private static string AdviceFor(SplitName name) =>
        name.Side is null
            ? "if it isn't one, put the classes into a folder named train"
            : "for images of two kinds, set task: unpaired, or task: paired if their files have the same names";

    /// <summary>
    /// Returns the name of the only class if there are no class folders: the last part of <c>dataset.path</c> that doesn't name a split.
    /// </summary>
    private string OnlyClass()
    {
        var names = (Request.Path ?? "").Split('/', StringSplitOptions.RemoveEmptyEntries);
        var name = names.LastOrDefault(name => name != "." && SplitName.Parse(name) is null);
        return UnicodeNames.Compose(name ?? "images");
    }
}

/// <summary>Reader for data that consists of images A and images B: pairs, or two domains without pairs.</summary>
internal sealed class PairLayout(FolderTree root, DatasetRequest request) : LayoutReader(root, request)
{
    private static readonly string[] _inputs =
    [
        "a",
        "x",
        "in",
        "input",
        "inputs",
        "source",
        "src",
        "condition",
        "conditions",
        "edge",
        "edges",
        "sketch",
        "sketches",
        "label",
        "labels",
        "mask",
        "masks",
        "lr",
        "before",
    ];

    private static readonly string[] _targets =
    [
        "b",
        "y",
        "out",
        "output",
        "outputs",
        "target",
        "targets",
        "gt",
        "hr",
        "after",
    ];

    private string SplitInWords => Request.Split == Split.Train ? "train" : "test or val";

    /// <summary>Finds pairs: files that hold both images side by side, or two folders whose files have the same names.</summary>
    public FolderLayout Pairs()
    {
        var split = SplitIn(Root, Request.Split);
        var together = split?.Images.Any() == true ? split : null;
        if (together is null && Sides(split) is var (a, b))
        {
            var pairs = Matched(a, b);
            return new FolderLayout([pairs], Remarks)
            {
                NamedSides = CountNamed(a, b),
                HasPartialNames = Remarks.Count > 0,
            };
        }

        if (together is null && Request.Split == Split.Train && split is null && Root.Images.Any())
        {
            together = Root;
        }

        if (together is null)
        {
            throw Missing(
                $"{Root.Path} has no folder {SplitInWords}; create one and put the images to {Purpose} into it: files that each hold a pair A|B side by side, or folders A and B with the same file names."
            );
        }

        ImageFile[] files = [.. ImagesOf(together).Select(path => new ImageFile(path))];
        return new FolderLayout([new FolderPart("pairs", PlaceOf(together), files)], Remarks);
    }

    public FolderLayout Domains()
    {
        var split = SplitIn(Root, Request.Split);
        if (Sides(split) is not var (a, b))
        {
            var name = Request.Split == Split.Train ? "train" : "test";
            throw Missing(
                $"{Root.Path} has no folder {name}A; put the images to {Purpose} into two folders, {name}A and {name}B."
            );
        }

        return new FolderLayout([Domain("A", a), Domain("B", b)], Remarks) { NamedSides = CountNamed(a, b) };
    }

    private string Purpose => Request.Split == Split.Train ? "train on" : "compare with";

    private DatasetException Missing(string message) =>
        Refusal(message, isWithoutTestImages: Request.Split == Split.Test);

    private FolderPart Domain(string name, FolderTree folder) =>
        new(name, PlaceOf(folder), [.. Some(folder).Select(path => new ImageFile(path))]);

    private IReadOnlyList<string> Some(FolderTree folder) =>
        ImagesOf(folder) is { Count: > 0 } images
            ? images
            : throw Refusal($"{folder.Path} has no images; put PNG, JPEG or WebP files directly into it.");

    /// <summary>Finds the folders of A and B: trainA and trainB, train/A and train/B, A/train and B/train, or A and B alone.</summary>
    private (FolderTree A, FolderTree B)? Sides(FolderTree? split)
    {
        if (Lettered('A') is { } a && Lettered('B') is { } b)
        {
            return (a, b);
        }

        if (split is not null && TwoOf(split) is { } inside)
        {
            return inside;
        }

        if (TwoOf(Root) is not var (one, other))
        {
            return null;
        }

        if (SplitIn(one, Request.Split) is { } ofOne && SplitIn(other, Request.Split) is { } ofOther)
        {
            return (ofOne, ofOther);
        }

        // Without splits, all images are training images.
        return Request.Split == Split.Train && one.Images.Any() && other.Images.Any() ? (one, other) : null;
    }

    private FolderTree? Lettered(char side) =>
        (
            from folder in Root.Folders
            let name = SplitName.Parse(folder.Name)
            where name?.Split == Request.Split && name.Side == side
            orderby name.Rank
            select folder
        ).FirstOrDefault();

    /// <summary>Returns the value of <see cref="FolderLayout.NamedSides"/>. The name of the parent folder counts too, as in input/train.</summary>
    private static int CountNamed(FolderTree a, FolderTree b)
    {
        // Folders such as mask and no_mask hold two classes, not masks and the images that belong to them.
        if (IsNegated(a.Name, b.Name) || IsNegated(b.Name, a.Name))
        {
            return 0;
        }

        return (IsSide(a, 'A', _inputs) ? 1 : 0) + (IsSide(b, 'B', _targets) ? 1 : 0);

        static bool IsNegated(string name, string word) =>
            word.Length > 1 && name.Length > word.Length && name.EndsWith(word, StringComparison.OrdinalIgnoreCase);

        bool IsSide(FolderTree folder, char letter, string[] names)
        {
            var around = Path.GetFileName(Path.GetDirectoryName(folder.Path)) ?? "";
            var split = SplitName.Parse(folder.Name);
            return split?.Side == letter || Is(folder.Name, names) || (split is not null && Is(around, names));
        }
    }

    private static bool Is(string name, string[] names) => names.Contains(name.ToLowerInvariant());

    /// <summary>
    /// Returns the subfolders named A and B. If they don't exist, returns the only two subfolders with images, the inputs first. Null if more or
    /// fewer subfolders have images.
    /// </summary>
    private static (FolderTree A, FolderTree B)? TwoOf(FolderTree folder)
    {
        var inner = folder.Folders.Where(one => SplitName.Parse(one.Name) is null && HoldsImages(one)).ToList();
        var named = inner.FindAll(one => one.Name.ToUpperInvariant() is "A" or "B");
        if ((named.Count == 2 ? named : inner) is not [var first, var second])
        {
            return null;
        }

        var isInOrder = Is(first.Name, _inputs) || Is(second.Name, _targets);
        var isTurned = Is(first.Name, _targets) || Is(second.Name, _inputs);
        return isTurned && !isInOrder ? (second, first) : (first, second);
    }

    /// <summary>
    /// Pairs the files that have the same name in both folders. Their extensions may differ. If no names are equal, upper and lower case are ignored.
    /// If there are still no pairs, words that all names of a folder share are ignored too, as in 1_image.png and 1_mask.png.
    /// </summary>
    private FolderPart Matched(FolderTree a, FolderTree b)
    {
        var (inputs, targets) = (ByName(a), ByName(b));
        var pairs = Join(inputs, targets);
        if (pairs.Length == 0)
        {
            pairs = Join(FileNameWords.IgnoreCase(inputs), FileNameWords.IgnoreCase(targets));
        }

        if (pairs.Length == 0)
        {
            pairs = Join(FileNameWords.RemoveShared(inputs), FileNameWords.RemoveShared(targets));
            if (pairs is [var first, ..])
            {
                Remarks.Add(
                    $"files are paired by a part of their names, such as {Path.GetFileName(first.Path)} and {Path.GetFileName(first.Target)}"
                );
            }
        }

        return pairs.Length > 0
            ? new FolderPart("pairs", $"{PlaceOf(a)} and {PlaceOf(b)}", pairs)
            : throw Refusal(
                $"{a.Path} and {b.Path} have no file name in common: {Path.GetFileName(inputs.First().Value)} and {Path.GetFileName(targets.First().Value)}, for example, differ; give both images of a pair the same name."
            );
    }

    private static ImageFile[] Join(
        IReadOnlyDictionary<string, string> inputs,
        IReadOnlyDictionary<string, string> targets
    ) =>
        [
            .. from input in inputs
            where targets.ContainsKey(input.Key)
            select new ImageFile(input.Value, targets[input.Key]),
        ];

    /// <summary>
    /// Returns the images of a folder, by file name without extension. If two files differ only in their extensions, both keep them.
    /// </summary>
    private SortedDictionary<string, string> ByName(FolderTree folder)
    {
        var images = Some(folder)
            .ToLookup(path =>
                UnicodeNames.Compose(Path.ChangeExtension(Path.GetRelativePath(folder.Path, path), null))
            );
        var named = new SortedDictionary<string, string>(StringComparer.Ordinal);
        foreach (var group in images)
        {
            foreach (var path in group)
            {
                named[group.Count() == 1 ? group.Key : group.Key + Path.GetExtension(path)] = path;
            }
        }

        return named;
    }
}
