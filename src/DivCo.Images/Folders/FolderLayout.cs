using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>
/// The images that the patterns find in a data set's folder, grouped into classes, domains or pairs. <see cref="IgnoredFiles"/> counts all other files.
/// </summary>
/// <param name="Parts">The classes in order, the domains A and B, or a single part with all pairs.</param>
internal sealed record FolderLayout(IReadOnlyList<FolderPart> Parts)
{
    /// <summary>Files that match the pattern of the inputs or the targets, but have no partner.</summary>
    public IReadOnlyList<string> WithoutPartner { get; init; } = [];

    /// <summary>Files that would be training images if they weren't copies of test images.</summary>
    public IReadOnlyList<ImageFile> Copies { get; init; } = [];

    public IEnumerable<ImageFile> Files => Parts.SelectMany(part => part.Files);

    /// <summary>Finds a task's images in a folder.</summary>
    /// <param name="root">The folder that <c>dataset.path</c> names.</param>
    /// <exception cref="DatasetException">The folder doesn't fit the task or the patterns. The message says what it has.</exception>
    public static FolderLayout Read(FolderTree root, DatasetRequest request) =>
        FolderSnapshot.GetOrRead(
            (
                root,
                request.Kind,
                request.Split,
                request.Validation,
                request.HoldsOut,
                request.SplitVersion,
                request.Patterns,
                request.Reader
            ),
            () =>
                request switch
                {
                    { HoldsOut: true } => HeldOutImages.Separate(root, request),
                    { Validation: > 0 } => HeldOutImages.Read(root, request),
                    _ => new LayoutReader(root, request).Read(),
                }
        );

    /// <summary>Finds the test images. Null if there are none.</summary>
    /// <inheritdoc cref="Read"/>
    public static FolderLayout? FindTest(FolderTree root, DatasetRequest request)
    {
        try
        {
            return Read(root, request with { Split = Split.Test });
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            return null;
        }
    }
}

/// <summary>Images that belong together: those of a class, those of a domain, or all pairs.</summary>
/// <param name="Name">Name of the class or the domain.</param>
/// <param name="Place">Their folder or pattern for messages, relative to the data set's folder.</param>
internal sealed record FolderPart(string Name, string Place, IReadOnlyList<ImageFile> Files);

/// <summary>An image file, or the two files of a pair.</summary>
/// <param name="Target">The file with a pair's target image. Null if one file holds both images, or if the data set has no pairs.</param>
internal readonly record struct ImageFile(string Path, string? Target = null)
{
    public IEnumerable<string> Paths => Target is null ? [Path] : [Path, Target];
}

/// <summary>The reader that applies the user's patterns, or those of <see cref="UsualFolders"/>, to one split.</summary>
internal sealed class LayoutReader(FolderTree root, DatasetRequest request)
{
    private DatasetKind Kind => request.Kind ?? DatasetKind.LabelledImages;

    public FolderLayout Read()
    {
        var patterns = request.Patterns.HasPatterns ? request.Patterns : FindUsualPatterns();
        if (request.Split == Split.Test && !patterns.List().Any(setting => FilePattern.HasSplits(setting.Value)))
        {
            throw new DatasetException(
                $"dataset.path: {root.Path} has no validation images; add a folder val (or valA and valB), name them with {{train|val}} in the patterns, or set dataset.validation."
            )
            {
                IsWithoutTestImages = true,
            };
        }

        if (patterns.Images is { } images)
        {
            return GroupClasses(Find(ImagePatterns.ImagesField, images));
        }

        var inputs = Find(ImagePatterns.InputField, patterns.Input!);
        if (Kind == DatasetKind.ImagePairs && patterns.HasEqualSides)
        {
            return PairWithThemselves(inputs);
        }

        var targets = Find(ImagePatterns.TargetField, patterns.Target!);
        return Kind == DatasetKind.ImageDomains ? GroupDomains(inputs, targets) : Pair(inputs, targets);
    }

    private static string PlaceOf(string pattern) =>
        pattern switch
        {
            "*" => ".",
            [.. var folder, '/', '*'] when !folder.Contains('*', StringComparison.Ordinal) => folder,
            _ => pattern,
        };

    /// <summary>Returns the name by which a file is matched and ordered.</summary>
    private string NameOf(string path) => request.Reader.Normalize(root.NameOf(path));

    private FolderPart CreatePart(string name, string pattern, IEnumerable<string> paths) =>
        new(
            name,
            PlaceOf(pattern),
            [.. paths.OrderBy(NameOf, StringComparer.Ordinal).Select(path => new ImageFile(path))]
        );

    private ImagePatterns FindUsualPatterns()
    {
        if (new UsualFolders(root, request.HasFirstSplit).Find(Kind, request.Patterns.InputHalf) is { } usual)
        {
            return usual;
        }

        var advice = Kind switch
        {
            DatasetKind.LabelledImages =>
                $"train/CLASS or CLASS; name the files with {ImagePatterns.ImagesField}, and write {FilePattern.ClassWord} for the class",
            DatasetKind.ImagePairs or DatasetKind.ImageDomains =>
                $"trainA and trainB; name the files with {ImagePatterns.InputField} and {ImagePatterns.TargetField}",
        };
        if (request.Patterns.InputHalf is not null)
        {
            advice = $"train; name the files with {ImagePatterns.ImagesField}";
        }

        throw new DatasetException(
            $"dataset.path: expected the images of task {DatasetKinds.TaskOf(Kind)} in {advice} (docs/image-folders.md).\n{FolderSummary.Describe(root)}"
        );
    }

    /// <summary>Returns at least one file. A file that matches the pattern of the test images is never for training.</summary>
    private Matches Find(string field, string written)
    {
        var text = request.Reader.Normalize(written);
        var comparison = request.Patterns.HasPatterns ? StringComparison.Ordinal : UsualFolders.Comparison;
        var test = new FilePattern(text, isValidation: true, comparison);
        var pattern = request.Split == Split.Test ? test : new FilePattern(text, isValidation: false, comparison);
        var files = PatternFiles.Find(root, pattern, request.Reader).ToList();
        if (files.Count == 0)
        {
            throw new DatasetException(
                $"{field}: no image matches {pattern.Text}; a pattern names files, relative to the data set's folder.\n{FolderSummary.Describe(root)}"
            );
        }

        if (!request.HasFirstSplit && !TestFolders.AreNamedBy(pattern))
        {
            files.RemoveAll(file => TestFolders.Contain(root.NameOf(file.Path)));
            if (files.Count == 0)
            {
                throw new DatasetException(
                    $"{field}: {pattern.Text} only matches test images; to use them, write the name of their folder into the pattern."
                );
            }
        }

        if (request.Split == Split.Train && FilePattern.HasSplits(text))
        {
            files.RemoveAll(file => test.Match(NameOf(file.Path)) is not null);
        }

        return files.Count > 0
            ? new(field, pattern, files)
            : throw new DatasetException($"{field}: all images match {test.Text}, so none is left for training.");
    }

    private FolderLayout GroupClasses(Matches images)
    {
        var only = Kind == DatasetKind.ImagePairs ? "pairs" : request.Reader.Normalize(root.Name);
        List<FolderPart> classes =
        [
            .. images
                .Files.GroupBy(file => file.Match.Class ?? only, file => file.Path)
                .OrderBy(files => files.Key, ClassName.Order)
                .Select(files => CreatePart(files.Key, NameClass(files.Key), files)),
        ];
        if (request.Split == Split.Test)
        {
            var known = FolderLayout.Read(root, request with { Split = Split.Train }).Parts.Select(part => part.Name);
            if (classes.Select(part => part.Name).Except(known).ToList() is [_, ..] strangers)
            {
                throw new DatasetException(
                    $"dataset.path: {images.Pattern.Text} in {root.Path} has the classes {CountText.List(strangers)}, but the training images have {CountText.List([.. known])}; "
                        + $"give both the same classes, or name only the training images in {images.Field}."
                );
            }
        }

        return new(classes);

        string NameClass(string name) =>
            images.Pattern.Text.Replace(FilePattern.ClassWord, name, StringComparison.Ordinal);
    }

    private FolderLayout GroupDomains(Matches a, Matches b) =>
        a.Paths.Intersect(b.Paths).FirstOrDefault() is { } shared
            ? throw new DatasetException(
                $"{b.Field}: {root.NameOf(shared)} matches both {a.Pattern.Text} and {b.Pattern.Text}, but an image belongs to one domain; make the patterns more specific."
            )
            : new([CreatePart("A", a.Pattern.Text, a.Paths), CreatePart("B", b.Pattern.Text, b.Paths)]);

    private FolderLayout PairWithThemselves(Matches images)
    {
        var part = CreatePart("pairs", images.Pattern.Text, images.Paths);
        return new([part with { Files = [.. part.Files.Select(file => file with { Target = file.Path })] }]);
    }

    /// <summary>Pairs the files whose stars match the same texts. One side may have several files for a partner, if its pattern says so.</summary>
    private FolderLayout Pair(Matches inputs, Matches targets)
    {
        var areDeep = inputs.Pattern.IsDeep && targets.Pattern.IsDeep;
        var hasSeveralTargets = AllowsSeveral(targets) && !AllowsSeveral(inputs);
        var (many, single) = hasSeveralTargets ? (targets, inputs) : (inputs, targets);
        var partners = IndexFiles(single);
        if (!AllowsSeveral(many))
        {
            _ = IndexFiles(many);
        }

        List<ImageFile> pairs =
        [
            .. from file in many.Files
            let partner = partners.GetValueOrDefault(KeyOf(file.Match))
            where partner is not null && (partner != file.Path || request.Reader.PairsFilesWithThemselves)
            select hasSeveralTargets ? new ImageFile(partner, file.Path) : new ImageFile(file.Path, partner),
        ];
        if (pairs.Count == 0 && inputs.Paths.Intersect(targets.Paths).FirstOrDefault() is { } both)
        {
            throw new DatasetException(
                $"{targets.Field}: {root.NameOf(both)} matches both {inputs.Pattern.Text} and {targets.Pattern.Text}, but no file is its own target; make the patterns more specific, or make them equal to colourise photos."
            );
        }

        if (pairs.Count == 0)
        {
            throw new DatasetException(
                $"{targets.Field}: no input in {root.Path} has a target, because the stars of {inputs.Pattern.Text} and {targets.Pattern.Text} never match the same text. "
                    + $"For example, they match {DescribeFirst(inputs)}, and {DescribeFirst(targets)}. "
                    + $"Write the parts that differ into {inputs.Field} and {targets.Field}. If the images aren't pairs, set task to unpaired."
            );
        }

        var ordered = pairs
            .OrderBy(pair => Path.ChangeExtension(NameOf(pair.Path), null), StringComparer.Ordinal)
            .ThenBy(pair => request.Reader.Normalize($"{pair.Path}/{pair.Target}"), StringComparer.Ordinal);
        var place = $"{PlaceOf(inputs.Pattern.Text)} (inputs) and {PlaceOf(targets.Pattern.Text)} (targets)";
        return new([new FolderPart("pairs", place, [.. ordered])])
        {
            WithoutPartner = [.. inputs.Paths.Concat(targets.Paths).Except(pairs.SelectMany(pair => pair.Paths))],
        };

        bool AllowsSeveral(Matches side) => side.Pattern.HasAny || (side.Pattern.IsDeep && !areDeep);

        string KeyOf(PatternMatch match) => areDeep ? $"{match.Folders}/{match.Stars}" : match.Stars;

        string DescribeFirst(Matches side) => $"'{KeyOf(side.Files[0].Match)}' in {root.NameOf(side.Files[0].Path)}";

        Dictionary<string, string> IndexFiles(Matches side)
        {
            Dictionary<string, string> byKey = [];
            foreach (var (path, match) in side.Files)
            {
                if (!byKey.TryAdd(KeyOf(match), path))
                {
                    throw new DatasetException(
                        $"{side.Field}: the stars of {side.Pattern.Text} match the same text in {root.NameOf(byKey[KeyOf(match)])} and {root.NameOf(path)}, "
                            + "so the pairs are ambiguous; make the pattern more specific, for example with an extension."
                    );
                }
            }

            return byKey;
        }
    }

    /// <summary>The images that the pattern of a field matches.</summary>
    private sealed record Matches(string Field, FilePattern Pattern, List<(string Path, PatternMatch Match)> Files)
    {
        public IEnumerable<string> Paths => Files.Select(file => file.Path);
    }
}
