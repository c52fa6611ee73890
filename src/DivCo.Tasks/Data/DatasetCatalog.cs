using System.Collections.Concurrent;
using System.Diagnostics;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Data;

/// <summary>Opens data sets by name. All devices of a process share an open set.</summary>
public static class DatasetCatalog
{
    /// <summary>Number of data sets that stay open for the next trial, although no trial uses them.</summary>
    private const int MaxKept = 4;

    private static readonly ConcurrentDictionary<DatasetRequest, Opened> _opened = [];
    private static readonly List<Dataset> _kept = [];

    /// <summary>Names that <see cref="Open(DatasetRequest)"/> accepts.</summary>
    public static IReadOnlyList<string> Names { get; } = KnownDataset.Names(_ => true);

    /// <summary>Opens the training or test images of a trial.</summary>
    /// <exception cref="DatasetException">
    /// The data set is unknown, missing or damaged, or doesn't exist in the requested image size or number of channels.
    /// </exception>
    /// <exception cref="TrainingConfigException">The data set is of another kind than the trial's task needs.</exception>
    public static Dataset Open(TrainingConfig config, Split split, string? dataRoot)
    {
        var dataset = Open(DatasetRequest.For(config, split, dataRoot));
        return dataset.Kind == DatasetKinds.NeededBy(config.Task)
            ? dataset
            : throw DatasetKinds.Mismatch(dataset, config.Task);
    }

    /// <summary>
    /// Returns the shape of the condition that the networks get with each image: [classes], or [C, H, W] if conditions are images. For an
    /// <c>image-folder</c>, this doesn't decode any images.
    /// </summary>
    /// <inheritdoc cref="Open(TrainingConfig, Split, string?)"/>
    internal static long[] GetConditionShape(TrainingConfig config, string? dataRoot) =>
        config.Dataset.Name == ImageFolder.DatasetName
            ? ImageFolder.GetConditionShape(DatasetRequest.For(config, Split.Train, dataRoot))
            : Open(config, Split.Train, dataRoot).ConditionShape;

    /// <summary>Opens a data set without mirroring.</summary>
    /// <inheritdoc cref="Open(DatasetRequest)"/>
    public static Dataset Open(string name, Split split, ImageSize imageSize, int channels, string? dataRoot) =>
        Open(new DatasetRequest(name, split, imageSize, channels, dataRoot));

    /// <summary>Opens a data set and checks that it is complete and undamaged.</summary>
    /// <exception cref="DatasetException">
    /// The data set is unknown, missing or damaged, or doesn't exist in the requested image size or number of channels. Errors aren't cached, so the
    /// caller can retry after fixing the cause.
    /// </exception>
    /// <exception cref="OperationCanceledException">A <see cref="ReadingScope"/> was cancelled. The next call continues the reading.</exception>
    public static Dataset Open(DatasetRequest request) => Open(Normalise(request), Find);

    /// <summary>
    /// Opens a data set once for all devices. If several devices need it at the same time, one reads it and the others wait. The lock is per data
    /// set, so a slow disk doesn't block trials that use other sets.
    /// </summary>
    /// <param name="find">Returns a text that changes with the data set's files, and a function that opens the set.</param>
    internal static Dataset Open(
        DatasetRequest key,
        Func<DatasetRequest, (string Fingerprint, Func<Dataset> Open)> find
    )
    {
        var opened = _opened.GetOrAdd(key, _ => new Opened());
        var askedAt = Stopwatch.GetTimestamp();
        while (!opened.Gate.TryEnter(TimeSpan.FromMilliseconds(100)))
        {
            ReadingScope.Report(opened.Progress);
        }

        try
        {
            // Users may change images while a server runs. So check the files, unless another device has begun to since this call.
            ReadingScope.Report("");
            if (!opened.Dataset.TryGetTarget(out var dataset) || opened.CheckedAt < askedAt)
            {
                using var shared = new ReadingScope(text => opened.Progress = text, TimeSpan.Zero);
                var began = Stopwatch.GetTimestamp();
                var (fingerprint, open) = find(key);
                dataset = dataset is not null && fingerprint == opened.Fingerprint ? dataset : open();
                opened.Fingerprint = fingerprint;
                opened.CheckedAt = began;
                opened.Dataset = new(dataset);
            }

            Keep(dataset);
            return dataset;
        }
        finally
        {
            opened.Gate.Exit();
        }
    }

    /// <exception cref="DatasetException">A built-in data set doesn't exist in this image size or number of channels.</exception>
    internal static void CheckForm(string name, ImageSize imageSize, int channels)
    {
        if (KnownDataset.All.FirstOrDefault(set => set.Name == name)?.Form is { } form)
        {
            Require("model.image_size", imageSize.Setting, form.Size.Setting, form.WhySize);
            Require("model.channels", $"{channels}", $"{form.Channels}", form.WhyChannels);
        }

        void Require(string field, string found, string allowed, string why)
        {
            if (found != allowed)
            {
                throw new DatasetException(
                    $"{field} is {found}, which doesn't fit {name}: {why}; allowed: {allowed}. Set {field}: {allowed}."
                );
            }
        }
    }

    private static DatasetRequest Normalise(DatasetRequest request) =>
        request with
        {
            InputChannels = request.InputChannels, // requests with the same number are equal, whether they set it or not
            Kind = request.Name == ImageFolder.DatasetName ? request.Kind : null,
            DataRoot = string.IsNullOrEmpty(request.DataRoot)
                ? null
                : Path.TrimEndingDirectorySeparator(Path.GetFullPath(request.DataRoot)),
        };

    /// <summary>Keeps the most recently used sets open. The garbage collector can free the others when no trial uses them any more.</summary>
    private static void Keep(Dataset dataset)
    {
        lock (_kept)
        {
            _kept.Remove(dataset);
            _kept.Add(dataset);
            _kept.RemoveRange(0, Math.Max(0, _kept.Count - MaxKept));
        }
    }

    private static (string Fingerprint, Func<Dataset> Open) Find(DatasetRequest request) =>
        FindSource(request) switch
        {
            { } source => (source.ReadFingerprint(), () => source.Open().ToDataset()),
            _ when request.Name == Modes.DatasetName => ("", () =>
                Modes.Create(request.ImageSize, request.Channels, request.Split)
            ),
            _ => ("", () => Fills.Create(request.ImageSize, request.Channels, request.Split)),
        };

    /// <summary>Finds the files of a data set. Null for the synthetic sets, which compute their images.</summary>
    private static IImageSource? FindSource(DatasetRequest request)
    {
        CheckForm(request.Name, request.ImageSize, request.Channels);
        return request.Name switch
        {
            FashionMnist.DatasetName or FashionMnist.EdgesName or FashionMnist.DomainsName => FashionMnist.Find(
                request
            ),
            Cifar10.DatasetName => Cifar10.Find(request),
            ImageFolder.DatasetName => ImageFolder.Find(request),
            Modes.DatasetName or Fills.DatasetName => null,
            _ => throw new DatasetException($"dataset.name is \"{request.Name}\"; allowed: {string.Join(", ", Names)}"),
        };
    }

    /// <summary>An open data set, and the lock that is held while it is checked or opened.</summary>
    private sealed class Opened
    {
        public Lock Gate { get; } = new();

        public string Progress { get; set; } = "";

        public string? Fingerprint { get; set; }

        public long CheckedAt { get; set; }

        public WeakReference<Dataset> Dataset { get; set; } = new(null!);
    }
}
