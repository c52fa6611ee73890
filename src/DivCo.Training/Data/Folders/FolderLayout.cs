namespace DivCo.Training.Data.Folders;

/// <summary>
/// The images that a data set's folder holds, grouped into classes, domains or pairs. <see cref="IgnoredFiles"/> counts all other files.
/// </summary>
/// <remarks>The guide lists all rules. If a folder could mean two things, it's refused: add no guesses here.</remarks>
/// <param name="Parts">The classes in order, the domains A and B, or a single part with all pairs.</param>
internal sealed record FolderLayout(IReadOnlyList<FolderPart> Parts)
{
    /// <summary>Finds a task's images in a folder.</summary>
    /// <param name="root">The folder that <c>dataset.path</c> names.</param>
    /// <exception cref="DatasetException">The folder doesn't fit the task. The message says how to change the folder or the settings.</exception>
    public static FolderLayout Read(FolderTree root, DatasetRequest request) =>
        FolderSnapshot.GetOrRead((root, request.Kind, request.Split, request.Validation, request.Subfolders), () =>
            Group(root, request)
        );

    /// <summary>Like <see cref="Read"/>, but returns null if the folder doesn't fit.</summary>
    public static FolderLayout? Find(FolderTree root, DatasetRequest request)
    {
        try
        {
            return Read(root, request);
        }
        catch (DatasetException)
        {
            return null;
        }
    }

    public IEnumerable<ImageFile> Files => Parts.SelectMany(part => part.Files);

    private static FolderLayout Group(FolderTree root, DatasetRequest request)
    {
        if (request.Validation > 0)
        {
            return HeldOutImages.Read(root, request);
        }

        var reader = new LayoutReader(root, request);
        return request switch
        {
            { Kind: DatasetKind.ImagePairs } => new([reader.FindPairs()]),
            { Kind: DatasetKind.ImageDomains } => new(reader.FindDomains()),
            _ => new(reader.FindClasses()),
        };
    }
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

/// <summary>The rules that give a meaning to the subfolders of a data set's folder.</summary>
internal sealed class LayoutReader(FolderTree root, DatasetRequest request)
{
    private static readonly string[] _trainNames = ["train", "training"];

    /// <summary>If several of these folders exist, the first one is used.</summary>
    private static readonly string[] _testNames = ["test", "val", "valid", "validation"];

    private string UsualSplitName => NamesOf(request.Split)[0];

    public List<FolderPart> FindClasses()
    {
        var train = FindSplit(Split.Train)!;
        if (train != root && !ClassFoldersIn(train).Any() && ClassFoldersIn(root).FirstOrDefault() is { } other)
        {
            throw Refusal(
                $"{root.Path} has a folder {train.Name} without classes, and images in {other.Name}. If these are classes, put them all into a folder named train. "
                    + SuspectFolders.AdviseNames(root)
            );
        }

        var training = ClassesIn(train);
        if (training.Count == 0)
        {
            throw Refusal(
                OtherFormats.Advise(train)
                    ?? $"{train.Path} has no images and no folders with images; add PNG, JPEG or WebP files, in one folder for each class, {FileKinds.OrDataset}."
            );
        }

        return request.Split == Split.Train ? training : FindTestClasses([.. training.Select(part => part.Name)]);
    }

    /// <summary>Finds files that hold both images side by side, or folders A and B, or LR and HR, whose files have the same names.</summary>
    public FolderPart FindPairs()
    {
        if (FindSide("A") is { } a && FindSide("B") is { } b)
        {
            return Match(a, b);
        }

        if (FindResolution(PairNames.Low) is { } low && FindResolution(PairNames.High) is { } high)
        {
            return Match(low, high);
        }

        return FindSplit(request.Split) is { } split && split.Images.Count > 0
            ? CreatePart("pairs", split)
            : throw Missing(
                $"{root.Path} has no folder {UsualSplitName} with pairs; put files that each hold a pair A|B side by side into it, or folders A and B with the same file names."
            );
    }

    public List<FolderPart> FindDomains() =>
        FindSide("A") is { } a && FindSide("B") is { } b
            ? [CreatePart("A", a), CreatePart("B", b)]
            : throw Missing(
                $"{root.Path} has no folder {UsualSplitName}A; put the images into two folders, {UsualSplitName}A and {UsualSplitName}B."
            );

    /// <summary>Returns true if the folders of a split are named LR and HR, so that they can only be pairs.</summary>
    public bool HasResolutions() =>
        ListResolutions(PairNames.Low).Count > 0 && ListResolutions(PairNames.High).Count > 0;

    private static string[] NamesOf(Split split) => split == Split.Train ? _trainNames : _testNames;

    public static bool IsSplit(string name) =>
        _trainNames.Concat(_testNames).Contains(name, StringComparer.OrdinalIgnoreCase);

    /// <summary>Returns the folder of one side, such as testA, if the split lacks the other side. Otherwise null.</summary>
    public (FolderTree Folder, string Missing)? FindLoneSide() =>
        (FindSide("A"), FindSide("B")) switch
        {
            ({ } a, null) => (a, $"{UsualSplitName}B"),
            (null, { } b) => (b, $"{UsualSplitName}A"),
            _ => null,
        };

    private static bool HoldsImages(FolderTree folder) => folder.WithSubfolders().Any(one => one.Images.Count > 0);

    /// <summary>Returns the subfolder with the first of these names that exists, in upper or lower case. Null if there is none.</summary>
    private static FolderTree? FindFolder(FolderTree? parent, params IEnumerable<string> names) =>
        (
            from name in names
            from folder in parent?.Folders ?? []
            where folder.Name.Equals(name, StringComparison.OrdinalIgnoreCase)
            select folder
        ).FirstOrDefault();

    /// <summary>Returns the folder of a split. Without a folder train, the whole data set is for training. Null if there is no test folder.</summary>
    private FolderTree? FindSplit(Split split) =>
        FindFolder(root, NamesOf(split)) ?? (split == Split.Train ? root : null);

    /// <summary>Returns the folder with the images A or B, such as trainA, A/train or train/A. Null if there is none.</summary>
    private FolderTree? FindSide(string side)
    {
        var splits = NamesOf(request.Split);
        return FindFolder(root, splits.Select(split => split + side))
            ?? FindFolder(FindFolder(root, side), splits)
            ?? FindFolder(FindSplit(request.Split), side);
    }

    /// <summary>Returns the folder with the images LR or HR. Null if there is none.</summary>
    /// <exception cref="DatasetException">There are several, such as one for each scale.</exception>
    private FolderTree? FindResolution(string side)
    {
        List<FolderTree> found =
        [
            .. ListResolutions(side)
                .SelectMany(folder => request.Subfolders || folder.Images.Count > 0 ? [folder] : folder.Folders)
                .Where(HoldsImages),
        ];
        return found.Count <= 1
            ? found.FirstOrDefault()
            : throw Refusal(
                $"{root.Path} has several folders of {side} images: {string.Join(", ", found.Select(PlaceOf))}; choose with two links in it, "
                    + $"{UsualSplitName}A to the {PairNames.Low} images and {UsualSplitName}B to the {PairNames.High} images: ln -sr FOLDER {root.Path}/{UsualSplitName}A."
            );
    }

    /// <summary>Returns the folders of the split whose names have the word LR or HR, such as DIV2K_train_HR, train/HR, HR/train or just HR.</summary>
    private List<FolderTree> ListResolutions(string side)
    {
        var splits = NamesOf(request.Split);
        var named = root.Folders.Where(folder => PairNames.HasWord(folder.Name, side)).ToList();
        var plain = named.FindAll(folder => !_trainNames.Concat(_testNames).Any(split => Has(folder, split)));
        var inSplit = FindSplit(request.Split) is { } own && own != root ? own.Folders : [];
        List<FolderTree>[] choices =
        [
            .. splits.Select(split => named.FindAll(folder => Has(folder, split))),
            [.. plain.Select(folder => FindFolder(folder, splits)).OfType<FolderTree>()],
            [.. inSplit.Where(folder => Has(folder, side))],
            request.Split == Split.Train ? plain : [],
        ];
        return Array.Find(choices, folders => folders.Count > 0) ?? [];

        static bool Has(FolderTree folder, string word) => PairNames.HasWord(folder.Name, word);
    }

    private List<FolderPart> FindTestClasses(List<string> training)
    {
        var test = FindSplit(Split.Test);
        var classes = test is null ? [] : ClassesIn(test);
        var strangers = classes.Select(part => part.Name).Except(training).ToList();
        if (classes.Count == 0 || (strangers.Count > 0 && !ClassFoldersIn(test!).Any()))
        {
            throw Missing(
                $"{root.Path} has no folder named test or val with a subfolder of test images for each class; create one."
            );
        }

        return strangers.Count == 0
            ? classes
            : throw Refusal(
                $"{test!.Path} has the classes {string.Join(", ", strangers)}, but the training images have {string.Join(", ", training)}; rename the folders so that both have the same classes."
            );
    }

    /// <summary>Returns a class for each subfolder with images. Without such subfolders, the folder's own images are one class.</summary>
    private List<FolderPart> ClassesIn(FolderTree split)
    {
        ThrowIfUnreadable(split);
        List<FolderPart> classes =
        [
            .. ClassFoldersIn(split)
                .OrderBy(folder => folder.Name, ClassName.Order)
                .Select(folder => CreatePart(folder.Name, folder)),
        ];
        return classes.Count == 0 && split.Images.Count > 0
            ? [CreatePart(root.Name, split, [.. split.Images])]
            : classes;
    }

    /// <summary>Includes folders that can't be read, so that they are refused instead of skipped.</summary>
    private IEnumerable<FolderTree> ClassFoldersIn(FolderTree parent) =>
        parent.Folders.Where(folder =>
            (parent != root || !IsSplit(folder.Name)) && (folder.Fault is not null || HoldsImages(folder))
        );

    /// <summary>Pairs the files that have the same name in both folders. Their extensions may differ.</summary>
    private FolderPart Match(FolderTree a, FolderTree b)
    {
        var inputs = ImagesByName(a);
        var targets = ImagesByName(b);
        var pairs = PairNames.Match(inputs, targets);
        return pairs.Length > 0
            ? new FolderPart("pairs", $"{PlaceOf(a)} and {PlaceOf(b)}", pairs)
            : throw Refusal(
                $"{a.Path} and {b.Path} have no file name in common: {Path.GetFileName(inputs.First().Value)} and {Path.GetFileName(targets.First().Value)}, for example, differ; give both images of a pair the same name, except for an ending such as x2, _LR or _HR."
            );
    }

    /// <summary>
    /// Returns the images of a folder, by file name without extension. If two files differ only in their extensions, both keep them.
    /// </summary>
    private SortedDictionary<string, string> ImagesByName(FolderTree folder)
    {
        var named = new SortedDictionary<string, string>(StringComparer.Ordinal);
        foreach (
            var group in ImagesOf(folder)
                .GroupBy(path => Path.ChangeExtension(Path.GetRelativePath(folder.Path, path), null))
        )
        {
            foreach (var path in group)
            {
                named[group.Count() == 1 ? group.Key : group.Key + Path.GetExtension(path)] = path;
            }
        }

        return named;
    }

    private FolderPart CreatePart(string name, FolderTree folder) => CreatePart(name, folder, ImagesOf(folder));

    private FolderPart CreatePart(string name, FolderTree folder, List<string> images) =>
        new(name, PlaceOf(folder), images.ConvertAll(path => new ImageFile(path)));

    /// <summary>Returns the images of a class, a domain or all pairs, in ordinal order of their paths.</summary>
    /// <exception cref="DatasetException">The folder can't be read, has no images, or would mix training and test images.</exception>
    private List<string> ImagesOf(FolderTree folder)
    {
        List<FolderTree> folders = request.Subfolders ? [.. folder.WithSubfolders()] : [folder];
        folders.ForEach(ThrowIfUnreadable);
        if (folders.Skip(1).FirstOrDefault(inner => IsSplit(inner.Name) && HoldsImages(inner)) is { } split)
        {
            throw Refusal(
                $"{split.Path} is named like a split, but dataset.subfolders would mix its images with others; put the training images into {root.Path}/train, and the test images into {root.Path}/test."
            );
        }

        List<string> images = [.. folders.SelectMany(one => one.Images)];
        if (folders.Count > 1)
        {
            images.Sort(StringComparer.Ordinal);
        }

        if (images.Count > 0)
        {
            return images;
        }

        throw Refusal(
            folder.Folders.FirstOrDefault(HoldsImages) is { } deeper
                ? $"{folder.Path} has no images itself, but its subfolder {deeper.Name} has; set dataset.subfolders: true to include subfolders, or use {folder.Path} as the data set's folder."
                : OtherFormats.Advise(folder)
                    ?? $"{folder.Path} has no images; put PNG, JPEG or WebP files directly into it, {FileKinds.OrDataset}."
        );
    }

    private string PlaceOf(FolderTree folder) => Path.GetRelativePath(root.Path, folder.Path);

    private static void ThrowIfUnreadable(FolderTree folder)
    {
        if (folder.Fault is { } fault)
        {
            throw Refusal($"{folder.Path} {fault}.");
        }
    }

    private DatasetException Missing(string message) =>
        new($"dataset.path: {message}") { IsWithoutTestImages = request.Split == Split.Test };

    private static DatasetException Refusal(string message) => new($"dataset.path: {message}");
}
