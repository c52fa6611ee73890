using DivCo.Training.Config;
using DivCo.Training.Data.Folders;

namespace DivCo.Training.Data.Packs;

/// <summary>A pack that <c>dataset.path</c> names. It has no source files, so it's never changed, and its own hash is the data set's identity.</summary>
internal sealed class DataPack : IImageSource
{
    private const string Train = "train.pack",
        Test = "test.pack";

    private const int MaxNameLength = 255;

    private readonly string _root;
    private readonly DatasetRequest _request;
    private readonly Pack _pack;

    /// <param name="root">A pack with training images, or a folder with train.pack and perhaps test.pack.</param>
    /// <exception cref="DatasetException">The pack is missing, damaged or not supported.</exception>
    public DataPack(string root, DatasetRequest request)
    {
        var (isTest, isFolder) = (request.Split == Split.Test, Directory.Exists(root));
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

        (_root, _request, _pack) = (root, request, Map(isFolder ? path : root));
        if (isTest && !Map(Path.Combine(root, Train)).Index.Description.Names.SequenceEqual(Description.Names))
        {
            throw Refusal(path, $"has other names than {Train}; give both the same names in the same order");
        }
    }

    public PackDescription Description => _pack.Index.Description;

    public string Fingerprint => $"{_pack.Index.Sha256} {FileVersion.Of(_pack.Path)}";

    public static bool IsAt(string root) => File.Exists(root) || File.Exists(Path.Combine(root, Train));

    /// <summary>Returns the kind, number and form of the images in the packs at <paramref name="root"/>.</summary>
    /// <exception cref="DatasetException">A pack is damaged or not supported.</exception>
    public static FolderGuess Guess(string root)
    {
        var (rows, description, _) = Map(Directory.Exists(root) ? Path.Combine(root, Train) : root).Index;
        var inFirst = rows.Count(row => row.Label == 0);
        var images =
            description.Kind == DatasetKind.ImageDomains ? Math.Min(inFirst, rows.Length - inFirst) : rows.Length;
        return new(description.Kind, Subfolders: false, images, CountTest(root))
        {
            Packed = rows is [var first, ..] ? (first.Width, description.Parts[0].Channels) : null,
        };
    }

    public PackedImages Open()
    {
        var (rows, sha256) = (_pack.Index.Rows, _pack.Index.Sha256);
        var counts = rows.CountBy(row => row.Label).ToDictionary();
        var named = Description
            .Names.DefaultIfEmpty("pairs")
            .Index()
            .Where(name => counts.ContainsKey(name.Index))
            .ToList();
        if (FindMisfit(named.Count) is { } misfit)
        {
            throw Refusal(_pack.Path, misfit);
        }

        var (size, grey) = (rows[0].Width, _request.Channels == 1 ? rows.Length : 0);
        var folders = named.ConvertAll(name => KeyValuePair.Create(name.Item, counts[name.Index]));
        var facts = new SourceFacts($"{sha256}", [])
        {
            ReversedSha256 = $"{Digest.Of($"{sha256} BtoA")}",
            Report = new(folders, [new($"{size} x {size}", rows.Length)], grey, Crop: false, [])
            {
                Names = named.ConvertAll(name => name.Item),
            },
        };
        return new PackedImages(_request, _pack.Index, _pack, facts, source: null);
    }

    /// <summary>Adds the test images, and the image files beside the packs, to the report on training images.</summary>
    public FolderReport AddOtherFiles(FolderReport report)
    {
        var unread = Directory.Exists(_root)
            ? new FolderTree(_root).WithSubfolders().Sum(one => one.Images.Count())
            : 0;
        return report with
        {
            HeldBack = CountTest(_root),
            LeftOut =
                unread > 0 ? [new(unread, "image", $"in a folder with {Train}, which is read instead", [_root])] : [],
        };
    }

    private static int CountTest(string root) =>
        Path.Combine(root, Test) is var path && File.Exists(path) ? Map(path).Index.Rows.Length : 0;

    private static Pack Map(string path)
    {
        Pack? pack = null;
        var fault = ImageScan.HasContent(path) ? CacheFolder.Try(() => pack = new Pack(path)) : "is empty";
        return pack ?? throw Refusal(path, fault!);
    }

    private static DatasetException Refusal(string path, string fault) => new($"dataset.path: {path} {fault}.");

    /// <summary>Returns why the trial can't use the pack. Null if it can.</summary>
    /// <param name="labels">Number of different labels that the samples have.</param>
    private string? FindMisfit(int labels)
    {
        var (kind, channels, rows) = (Description.Kind, Description.Parts[0].Channels, _pack.Index.Rows);
        var mayLack = _request.Split == Split.Test && kind == DatasetKind.LabelledImages;
        var size = rows.FirstOrDefault().Width;
        return size switch
        {
            _ when labels == 0 || (labels < Description.Names.Count && !mayLack) =>
                $"has images of {labels} classes or domains, but needs some for each of its names",
            _ when Description.Names.Any(name => name.Length is 0 or > MaxNameLength || name.Any(char.IsControl)) =>
                $"has a name that can't be shown; use 1 to {MaxNameLength} characters, without control characters",
            _ when kind != (_request.Kind ?? DatasetKind.LabelledImages) => $"is for task {DatasetKinds.TaskOf(kind)}",
            _ when channels != _request.Channels => $"has {channels} channels; set model.channels: {channels}",
            _ when Array.Exists(rows, row => (row.Height, row.Width) != (size, size)) =>
                "has images that differ in size or aren't square, which this version of divco can't read",
            _ when size < _request.ImageSize.Longer
                    || (size != (_request.LoadSize ?? _request.ImageSize) && !IsTestSize(size)) =>
                $"has images of {size} x {size}, and packs aren't resized; {AdviseOn(size)}",
            _ => null,
        };
    }

    private string AdviseOn(int size) =>
        size switch
        {
            _ when _request.Split == Split.Test =>
                $"write it with images of model.image_size, {_request.ImageSize.Setting}",
            < DatasetConfig.MinLoadSize or > DatasetConfig.MaxLoadSize =>
                $"write it with a size from {DatasetConfig.MinLoadSize} to {DatasetConfig.MaxLoadSize}",
            _ => $"set dataset.load_size: {size}, and model.image_size to at most that",
        };

    private bool IsTestSize(int size) => _request.Split == Split.Test && size == _request.ImageSize;
}
