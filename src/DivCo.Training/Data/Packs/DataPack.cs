using DivCo.Protocol;
using DivCo.Training.Data.Folders;
using DivCo.Training.Settings;

namespace DivCo.Training.Data.Packs;

/// <summary>A pack that <c>dataset.path</c> names. It has no source files, so it's never changed, and its own hash is the data set's identity.</summary>
internal sealed class DataPack : IImageSource
{
    private const string Train = "train.pack",
        Test = "test.pack";

    /// <summary>Size of a pack that takes about a second to read.</summary>
    private const long SmallBytes = 1L << 30;

    private readonly string _root;
    private readonly DatasetRequest _request;
    private readonly Pack _pack;

    /// <summary>The training images, which decide the cropping of test images too.</summary>
    private readonly PackIndex _training;

    /// <param name="root">A pack with training images, or a folder with train.pack and perhaps test.pack.</param>
    /// <exception cref="DatasetException">The pack is missing, damaged or not supported.</exception>
    public DataPack(string root, DatasetRequest request)
    {
        var isTest = request.Split == Split.Test;
        var isFolder = Directory.Exists(root);
        var path = Path.Combine(root, isTest ? Test : Train);
        if (isTest && !File.Exists(path))
        {
            throw new DatasetException(
                $"dataset.path: {root} has no test images; name a folder with {Train} and {Test}."
            )
            {
                IsWithoutTestImages = true,
            };
        }

        _root = root;
        _request = request;
        _pack = Map(isFolder ? path : root);
        _training = isTest ? Map(Path.Combine(root, Train)).Index : _pack.Index;
        var names = _training.Description.ElementNames;
        var parts = _training.Description.Parts;
        if (
            !names.SequenceEqual(Description.ElementNames)
            || _training.Description.Names.Count != Description.Names.Count
            || _training.Description.Scales != Description.Scales
            || !parts.SequenceEqual(Description.Parts)
        )
        {
            throw Refusal(
                path,
                $"differs from {Train} in its names or formats; give both the same names in the same order, and {string.Join(" and ", parts)}"
            );
        }
    }

    public PackDescription Description => _pack.Index.Description;

    public string ReadFingerprint() => $"{_pack.Index.Sha256} {FileVersion.Of(_pack.Path)}";

    public static bool IsAt(string root) => File.Exists(root) || File.Exists(Path.Combine(root, Train));

    /// <summary>Returns the kind, number and form of the images in the packs at <paramref name="root"/>.</summary>
    /// <exception cref="DatasetException">A pack is damaged or not supported.</exception>
    public static FolderGuess Guess(string root)
    {
        var (rows, description, _) = Map(Directory.Exists(root) ? Path.Combine(root, Train) : root).Index;
        var inFirst = rows.Count(row => row.Label == 0);
        var images =
            description.Kind == DatasetKind.ImageDomains ? Math.Min(inFirst, rows.Length - inFirst) : rows.Length;
        return new(description.Kind, Subfolders: false, images, CountTest(root)) { Scales = description.Scales };
    }

    /// <summary>Reads all samples of those packs at <paramref name="root"/> that are small.</summary>
    /// <exception cref="DatasetException">A pack is damaged.</exception>
    public static void CheckIfSmall(string root)
    {
        string[] paths = Directory.Exists(root) ? [Path.Combine(root, Train), Path.Combine(root, Test)] : [root];
        foreach (var path in paths.Where(path => Path.GetExtension(path) == Pack.Ending))
        {
            if (FileVersion.Of(path).Length is > 0 and <= SmallBytes)
            {
                CheckSamples(Map(path));
            }
        }
    }

    /// <summary>Returns one image of a sample, as it's stored.</summary>
    /// <exception cref="InvalidDataException">The sample is damaged.</exception>
    public static Pixels Read(Pack pack, int number, int part)
    {
        var row = pack.Index.Rows[number];
        var description = pack.Index.Description;
        var sample = new byte[description.BytesOf(row)];
        return pack.TryRead(row, sample) && description.Slice(sample, row, part) is var image && image.IsValid()
            ? image
            : throw new InvalidDataException($"is damaged in sample {number}");
    }

    /// <exception cref="DatasetException">The pack is missing, damaged or not supported.</exception>
    public static Pack Map(string path, string field = "dataset.path")
    {
        Pack? pack = null;
        var fault = ImageScan.HasContent(path) ? CacheFolder.Try(() => pack = new Pack(path)) : "is empty";
        return pack ?? throw new DatasetException($"{field}: {path} {fault}.");
    }

    /// <inheritdoc cref="ValueSurvey.Create"/>
    public ValueSurvey[] Survey(IReadOnlyList<PixelFormat> formats, bool isComplete = false) =>
        ValueSurvey.Create(formats, _pack.Index.Rows.Length, isComplete, (number, part) => Read(_pack, number, part));

    public PackedImages Open()
    {
        var rows = _pack.Index.Rows;
        var sha256 = _pack.Index.Sha256;
        var counts = rows.CountBy(row => Description.Vectors is null ? row.Label : 0).ToDictionary();
        var named = Description
            .Names.DefaultIfEmpty(Description.Vectors is null ? "pairs" : "the pack")
            .Index()
            .Where(name => counts.ContainsKey(name.Index))
            .ToList();
        if (FindMisfit(named.Count) is { } misfit)
        {
            throw Refusal(_pack.Path, misfit);
        }

        var folders = named.ConvertAll(name => KeyValuePair.Create(name.Item, counts[name.Index]));
        var crop = _request.Crop ?? _training.Rows.DistinctBy(row => row.Size).Skip(1).Any();
        var form = ImageForm.For(_request, crop, Description);
        var facts = new SourceFacts($"{sha256}", [])
        {
            ReversedSha256 = $"{Digest.Of($"{sha256} BtoA")}",
            Report = new(folders, FolderReport.CountSizes(rows.Select(row => row.Size)), Converted: 0, crop, [])
            {
                Squeezed = rows.Count(row => form.IsSqueezed(row.Size)),
                Unseen = rows.Average(row => form.MeasureUnseen(row.Size)),
                ResizedInPack = rows.Count(row => row.Size != (form.Size ?? row.Size)),
                Names = named.ConvertAll(name => name.Item),
            },
        };
        return new PackedImages(_request, _pack.Index, _pack, facts, source: null);
    }

    /// <summary>Adds the test images, and the image files beside the packs, to the report on training images.</summary>
    public FolderReport AddOtherFiles(FolderReport report)
    {
        var unread = Directory.Exists(_root) ? new FolderTree(_root).WithSubfolders().Sum(one => one.Images.Count) : 0;
        return report with
        {
            HeldBack = CountTest(_root),
            LeftOut =
                unread > 0 ? [new(unread, "image", $"in a folder with {Train}, which is read instead", [_root])] : [],
        };
    }

    private static void CheckSamples(Pack pack)
    {
        var (rows, description, _) = pack.Index;
        List<string> damaged = [];
        foreach (var (number, row) in rows.Index())
        {
            if (!pack.TryRead(row, new byte[description.BytesOf(row)]))
            {
                var name = description.RowNames is { } names ? $" ({PackedImages.CleanName(names[number])})" : "";
                damaged.Add($"sample {number}{name}");
            }
        }

        if (damaged.Count > 0)
        {
            throw Refusal(
                pack.Path,
                $"is damaged in {CountText.List(damaged, RowList.MostLines)}; restore the file from a copy"
            );
        }
    }

    private static int CountTest(string root) =>
        Path.Combine(root, Test) is var path && File.Exists(path) ? Map(path).Index.Rows.Length : 0;

    private static DatasetException Refusal(string path, string fault) => new($"dataset.path: {path} {fault}.");

    /// <summary>Returns why the trial can't use the pack. Null if it can.</summary>
    /// <param name="labels">Number of different labels that the samples have.</param>
    private string? FindMisfit(int labels)
    {
        var kind = Description.Kind;
        var mayLack = _request.Split == Split.Test && kind == DatasetKind.LabelledImages;
        return kind switch
        {
            _ when labels == 0 || (labels < Description.Names.Count && !mayLack) =>
                $"has images of {labels} classes or domains, but needs some for each of its names",
            _ when ClassName.FindFault(Description.ElementNames, Description.Attributes is not null) is { } fault =>
                fault,
            _ when _request.Labels is not null => "has its own labels; remove dataset.labels",
            _ when kind != (_request.Kind ?? DatasetKind.LabelledImages) => $"is for task {DatasetKinds.TaskOf(kind)}",
            _ => null,
        };
    }
}
