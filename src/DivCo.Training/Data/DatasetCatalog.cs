using System.Collections.Concurrent;
using DivCo.Training.Config;
using DivCo.Training.Data.Folders;
using TaskNames = DivCo.Training.Rules.Tasks;

namespace DivCo.Training.Data;

/// <summary>Opens data sets by name. A process decodes each set only once, and all its devices share it.</summary>
public static class DatasetCatalog
{
    /// <summary>Environment variable with the folder of data sets, for <see cref="DatasetRequest.DataRoot"/>.</summary>
    public const string DataRootVariable = "DIVCO_DATA";

    /// <summary>
    /// Maximum size, in bytes, of the data sets that stay in memory for the next trial. The most recently used one always stays, whatever its size.
    /// </summary>
    private const long KeptBytes = 1L << 30;

    private static readonly ConcurrentDictionary<DatasetRequest, Opened> _opened = [];
    private static readonly LinkedList<(DatasetRequest Request, Dataset Dataset)> _kept = [];

    /// <summary>Names that <see cref="Open(DatasetRequest)"/> accepts.</summary>
    public static IReadOnlyList<string> Names { get; } =
    [
        FashionMnist.DatasetName,
        Modes.DatasetName,
        Cifar10.DatasetName,
        FashionEdges.DatasetName,
        Fills.DatasetName,
        FashionDomains.DatasetName,
        ImageFolder.DatasetName,
    ];

    /// <summary>Opens the training or test images of a trial.</summary>
    /// <exception cref="DatasetException">
    /// The data set is unknown, missing or damaged, or doesn't exist in the requested image size or number of channels.
    /// </exception>
    /// <exception cref="TrainingConfigException">The data set is of another kind than the trial's task needs.</exception>
    public static Dataset Open(TrainingConfig config, Split split, string? dataRoot)
    {
        var dataset = Open(DatasetRequest.For(config, split, dataRoot));
        var needed = DatasetKinds.NeededBy(config.Task);
        return dataset.Kind == needed
            ? dataset
            : throw DatasetKinds.Mismatch(dataset.Name, dataset.Kind, config.Task, needed);
    }

    /// <summary>
    /// Returns the shape of the condition that the networks get with each image: [classes], or [C, H, W] if conditions are images. For an
    /// <c>image-folder</c>, this doesn't decode any images.
    /// </summary>
    /// <inheritdoc cref="Open(TrainingConfig, Split, string?)"/>
    internal static long[] ConditionShape(TrainingConfig config, string? dataRoot) =>
        config.Dataset.Name == ImageFolder.DatasetName
            ? ImageFolder.ConditionShape(DatasetRequest.For(config, Split.Train, dataRoot))
            : ((IConditionedImages)Open(config, Split.Train, dataRoot)).ConditionShape;

    /// <summary>Opens a data set without mirroring.</summary>
    /// <inheritdoc cref="Open(DatasetRequest)"/>
    public static Dataset Open(string name, Split split, int imageSize, int channels, string? dataRoot) =>
        Open(new DatasetRequest(name, split, imageSize, channels, dataRoot));

    /// <summary>Opens a data set and checks that it is complete and undamaged.</summary>
    /// <exception cref="DatasetException">
    /// The data set is unknown, missing or damaged, or doesn't exist in the requested image size or number of channels. Errors aren't cached, so the
    /// caller can retry after fixing the cause.
    /// </exception>
    public static Dataset Open(DatasetRequest request)
    {
        var key = request with
        {
            Kind = request.Name == ImageFolder.DatasetName ? request.Kind : null,
            DataRoot = string.IsNullOrEmpty(request.DataRoot)
                ? null
                : Path.TrimEndingDirectorySeparator(Path.GetFullPath(request.DataRoot)),
        };

        return Open(key, Read);
    }

    /// <summary>
    /// Opens a data set once for all devices. If several devices need it at the same time, one decodes it and the others wait. The lock is per data
    /// set, so a slow disk doesn't block trials that use other sets.
    /// </summary>
    internal static Dataset Open(DatasetRequest key, Func<DatasetRequest, Dataset> read)
    {
        var opened = _opened.GetOrAdd(key, _ => new Opened());
        lock (opened)
        {
            // Users may change the images of an image-folder while the server runs, so check whether the images have changed. Other data sets never
            // change.
            var fingerprint = key.Name == ImageFolder.DatasetName ? ImageFolder.Fingerprint(key) : null;
            if (opened.Fingerprint != fingerprint || !opened.Dataset.TryGetTarget(out var dataset))
            {
                dataset = read(key);
                (opened.Fingerprint, opened.Dataset) = (fingerprint, new WeakReference<Dataset>(dataset));
            }

            Keep(key, dataset);
            return dataset;
        }
    }

    /// <summary>
    /// Keeps the most recently used sets in memory, up to <see cref="KeptBytes"/>. The garbage collector can free the others when no trial uses them
    /// any more.
    /// </summary>
    private static void Keep(DatasetRequest request, Dataset dataset)
    {
        lock (_kept)
        {
            foreach (var before in _kept.Where(kept => kept.Request == request).ToList())
            {
                _kept.Remove(before);
            }

            _kept.AddFirst((request, dataset));
            var bytes = 0L;
            foreach (var kept in _kept.ToList())
            {
                bytes += BytesOf(kept.Request, kept.Dataset);
                if (bytes > KeptBytes && kept.Request != request)
                {
                    _kept.Remove(kept);
                }
            }
        }

        foreach (
            var (gone, _) in _opened.Where(entry =>
                entry.Key != request && !entry.Value.Dataset.TryGetTarget(out _) && entry.Value.Fingerprint is not null
            )
        )
        {
            _opened.TryRemove(gone, out _);
        }
    }

    private static long BytesOf(DatasetRequest request, Dataset dataset)
    {
        var images = dataset switch
        {
            LabelledImages labelled => labelled.Count,
            ImagePairs pairs => 2L * pairs.Count,
            ImageDomains domains => (long)domains.CountA + domains.CountB,
            _ => 0,
        };
        long side = request.LoadSize ?? request.ImageSize;
        return images * request.Channels * side * side;
    }

    private static Dataset Read(DatasetRequest request) =>
        request.Name switch
        {
            FashionMnist.DatasetName => FashionMnist.Read(request),
            FashionEdges.DatasetName => new FashionEdges(Photographs(request), request.Flip),
            FashionDomains.DatasetName => new FashionDomains(Photographs(request), request.Flip),
            Modes.DatasetName => Modes.Create(request.ImageSize, request.Channels, request.Split),
            Fills.DatasetName => Fills.Create(request.ImageSize, request.Channels, request.Split),
            Cifar10.DatasetName => Cifar10.Read(request),
            ImageFolder.DatasetName => ImageFolder.Open(request),
            _ => throw new DatasetException($"dataset.name is \"{request.Name}\"; allowed: {string.Join(", ", Names)}"),
        };

    /// <summary>Opens Fashion-MNIST, from whose images two other data sets are made.</summary>
    private static FashionMnist Photographs(DatasetRequest request) =>
        (FashionMnist)Open(request with { Name = FashionMnist.DatasetName, Flip = false });

    /// <summary>Cache entry of a data set, and the lock that is held while it is opened.</summary>
    private sealed class Opened
    {
        public string? Fingerprint { get; set; }

        public WeakReference<Dataset> Dataset { get; set; } = new(null!);
    }
}

/// <summary>Matches tasks with data sets: each task needs one kind of data, and each data set holds one kind.</summary>
public static class DatasetKinds
{
    private static readonly (string Name, DatasetKind Kind)[] _sets =
    [
        (FashionMnist.DatasetName, DatasetKind.LabelledImages),
        (Modes.DatasetName, DatasetKind.LabelledImages),
        (Cifar10.DatasetName, DatasetKind.LabelledImages),
        (FashionEdges.DatasetName, DatasetKind.ImagePairs),
        (Fills.DatasetName, DatasetKind.ImagePairs),
        (FashionDomains.DatasetName, DatasetKind.ImageDomains),
    ];

    /// <summary>
    /// Returns the names of the data sets that hold the given kind of data. <c>image-folder</c> is always included, because it can hold any kind.
    /// </summary>
    internal static IEnumerable<string> NamesOf(DatasetKind kind) =>
        _sets.Where(set => set.Kind == kind).Select(set => set.Name).Append(ImageFolder.DatasetName);

    internal static DatasetKind KindOf<T>()
        where T : Dataset =>
        typeof(T) == typeof(ImagePairs) ? DatasetKind.ImagePairs
        : typeof(T) == typeof(ImageDomains) ? DatasetKind.ImageDomains
        : DatasetKind.LabelledImages;

    /// <summary>
    /// Returns the kind of data that a task needs. For an unknown task, returns labelled images, because other code reports the error.
    /// </summary>
    public static DatasetKind NeededBy(string task) =>
        task switch
        {
            TaskNames.Paired => DatasetKind.ImagePairs,
            TaskNames.Unpaired => DatasetKind.ImageDomains,
            _ => DatasetKind.LabelledImages,
        };

    /// <summary>Returns the task that trains on a kind of data.</summary>
    public static string TaskOf(DatasetKind kind) =>
        kind switch
        {
            DatasetKind.ImagePairs => TaskNames.Paired,
            DatasetKind.ImageDomains => TaskNames.Unpaired,
            _ => TaskNames.ClassConditional,
        };

    internal static TrainingConfigException Mismatch(string name, DatasetKind found, string task, DatasetKind needed) =>
        new(
            $"trial.dataset.name: {name} holds {Describe(found)}, but task {task} trains on {Describe(needed)}; allowed: {string.Join(", ", NamesOf(needed))}."
        );

    private static string Describe(DatasetKind kind) =>
        kind switch
        {
            DatasetKind.ImagePairs => "pairs of images",
            DatasetKind.ImageDomains => "images of two domains",
            _ => "labelled images",
        };
}
