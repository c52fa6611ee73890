using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;

namespace DivCo.Workers;

/// <summary>
/// The record of a sweep's data: the SHA-256 of each data set, as the sweep first read it. Each server reads the data from its own disk, and users
/// may change it at any time. Trials on different images can't be compared, so every reader of a sweep's data goes through this class.
/// The hash of an upload's files is only its sender's claim. So the record also has the hash of the pixels, for each way of preparing them.
/// </summary>
/// <param name="sweepFolder">The sweep's folder in the results. It needn't exist.</param>
/// <param name="dataRoot">This server's folder of data sets. Null if it has none.</param>
/// <param name="claim">The right to record a hash in the sweep's folder. Null to record it without a check.</param>
public sealed class DatasetRecord(SweepFolder sweepFolder, string? dataRoot, SweepClaim? claim = null)
{
    /// <summary>Recorded instead of a hash if there is no test split.</summary>
    private const string None = "none";

    /// <summary>Opens the images of a trial, wherever they are now. The first reader records their hash.</summary>
    /// <exception cref="DatasetException">The images can't be used, or aren't those of the sweep.</exception>
    /// <exception cref="TrainingConfigException">The data set is of another kind than the trial's task needs.</exception>
    public Dataset Open(TrainingConfig config, Split split)
    {
        var request = WithOwnReader(DatasetRequest.For(config, split, dataRoot));
        var place = Locate(request);
        var dataset = DatasetCatalog.Open(
            config with
            {
                Dataset = config.Dataset with { Path = place, Reader = request.Reader },
            },
            split,
            dataRoot
        );
        var mine = new Entry(request.Name, request.Path, $"{split}", dataset.Sha256)
        {
            Reader = request.Reader.Version,
        };
        Compare(ReadOrWrite(FileOf(request), mine), dataset, place);
        if (request.Name == KnownDataset.ImageFolder)
        {
            var pixels = mine with { Sha256 = dataset.PixelsSha256 };
            ComparePixels(ReadOrWrite(PixelsFileOf(request), pixels), dataset, place);
        }

        return dataset;
    }

    /// <summary>
    /// Opens the test split. Null if there is none. Checkpoints are then measured on training data, so the record also keeps a test
    /// split from appearing or disappearing during the sweep.
    /// </summary>
    /// <inheritdoc cref="Open" path="/exception"/>
    public Dataset? OpenHeldOut(TrainingConfig config)
    {
        try
        {
            return Open(config, Split.Test);
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            var request = DatasetRequest.For(config, Split.Test, dataRoot);
            var recorded = ReadOrWrite(FileOf(request), new Entry(request.Name, request.Path, $"{Split.Test}", None));
            if (recorded.Sha256 != None)
            {
                throw new DatasetException(
                    $"dataset.path: {request.Path} has no validation images on {Environment.MachineName}, but sweep {sweepFolder.Id} began with some; restore them, or submit the sweep under another id",
                    e
                );
            }

            TryWrite(() => new TrainedImages(sweepFolder).Write(() => Open(config, Split.Train), claim));
            return null;
        }
    }

    /// <summary>Finds all images of a sweep, whether they have moved, were uploaded or were downloaded, and checks that they are the same.</summary>
    /// <param name="spec">A complete spec: the stored one, or one with new paths.</param>
    /// <param name="earlier">The sweep whose weights the trials take. Null if there is none, or if the sweep has taken them already.</param>
    /// <exception cref="DatasetException">The images are missing, can't be used, don't give a fair validation set, or aren't those of the sweep.</exception>
    public void CheckAll(SweepSpec spec, SweepFolder? earlier = null)
    {
        var moved = new DatasetPlaces(sweepFolder).FindMoved(spec);
        foreach (var request in SweepDatasets.ListSources(spec, dataRoot))
        {
            Check(request, moved.GetValueOrDefault(request.Path ?? ""));
            var located = WithOwnReader(request) with { Path = Locate(WithOwnReader(request)) };
            SearchValidation.Require(spec, located);
            if (earlier is not null)
            {
                new TrainedImages(earlier).RequireUnseen(() => OpenValidation(located));
            }
        }
    }

    /// <summary>Returns the present place of each image folder and upload, by its path in the sweep's spec.</summary>
    /// <param name="spec">The sweep's complete spec.</param>
    /// <exception cref="DatasetException">The sweep's records can't be read.</exception>
    public Dictionary<string, string> LocateAll(SweepSpec spec) =>
        SweepDatasets
            .ListSources(spec, dataRoot)
            .Where(request => request.Path is not null)
            .DistinctBy(request => request.Path)
            .ToDictionary(request => request.Path!, request => Locate(WithOwnReader(request))!);

    /// <summary>Checks that new trials would get the same training and test images as the sweep's other trials. Records nothing.</summary>
    /// <param name="request">The training images of the new trials.</param>
    /// <param name="knownAs">The path of the images in the sweep's spec, if the user has given a new one. Otherwise null.</param>
    /// <exception cref="DatasetException">The images can't be used, or aren't those of the sweep.</exception>
    public void Check(DatasetRequest request, string? knownAs)
    {
        var training = WithOwnReader(request with { Path = knownAs ?? request.Path });
        var test = training with { Split = Split.Test, Flip = false };
        foreach (var known in Read(test) is null ? [training] : new[] { training, test })
        {
            var place = knownAs is null ? Locate(known) : new DatasetPlaces(sweepFolder).Resolve(request.Path!);
            var shown = knownAs is null ? place : request.Path;
            try
            {
                var found = DatasetCatalog.Open(known with { Path = place });
                Compare(Read(known), found, shown);
                ComparePixels(ReadPixels(known), found, shown);
            }
            catch (DatasetException e) when (e.IsWithoutTestImages && Read(known)?.Sha256 == None)
            {
                // The sweep began without test rows too.
            }
        }
    }

    /// <summary>Gives the hashes and the places of the images to a new folder, in which the sweep goes on with the same images.</summary>
    /// <exception cref="IOException">A file can't be copied, or is a link.</exception>
    public void CopyTo(SweepFolder successor)
    {
        var records = sweepFolder.Resolve(Path.GetDirectoryName(sweepFolder.DatasetPlaces)!);
        foreach (var file in Directory.Exists(records) ? Directory.GetFiles(records, "*.json") : [])
        {
            DurableFolder.Create(Path.GetDirectoryName(successor.DatasetPlaces)!);
            using var record = File.OpenRead(sweepFolder.Resolve(file));
            AtomicFile.Write(successor.GetDatasetFile(Path.GetFileNameWithoutExtension(file)), record.CopyTo);
        }
    }

    /// <summary>Returns true if the sweep has recorded other images for a request. Records nothing.</summary>
    public bool IsOther(DatasetRequest request, Dataset found) =>
        Read(request) is { } recorded && recorded.Sha256 != found.Sha256;

    /// <summary>
    /// Returns a request with the reader that has first read its training images. Until then, the sweep's call names it, so a sweep keeps its reader
    /// when it goes on in a new folder.
    /// </summary>
    private DatasetRequest WithOwnReader(DatasetRequest request)
    {
        var version = Read(request with { Split = Split.Train })?.Reader ?? SweepCall.Read(sweepFolder)?.ImageReader;
        return version is null ? request : request with { Reader = new(version.Value) };
    }

    private string? Locate(DatasetRequest request) =>
        new DatasetPlaces(sweepFolder).Locate(request, Read(request)?.Sha256, ReadPixels(request)?.Sha256);

    private void ComparePixels(Entry? recorded, Dataset found, string? place)
    {
        if (recorded is not null && recorded.Sha256 != found.PixelsSha256)
        {
            throw new DatasetException(
                $"dataset.path: the prepared {recorded.Split.ToLowerInvariant()} images of {place} have SHA-256 {found.PixelsSha256} on {Environment.MachineName}, "
                    + $"but sweep {sweepFolder.Id} began with {recorded.Sha256}, although their files are said to be the same; "
                    + "prepare the original images with the release that the sweep began with, or submit the sweep under another id"
            );
        }
    }

    private void Compare(Entry? recorded, Dataset found, string? place)
    {
        if (recorded is not null && recorded.Sha256 != found.Sha256)
        {
            throw new DatasetException(
                $"{(place is null ? "dataset.name" : "dataset.path")}: the {recorded.Split.ToLowerInvariant()} images of {place ?? found.Name} have SHA-256 {found.Sha256} on {Environment.MachineName}, "
                    + $"but sweep {sweepFolder.Id} began with {recorded.Sha256}, and trials on different images can't be compared; "
                    + "restore the images on every server, or submit the sweep under another id to train on the new ones; "
                    + $"to continue from its weights, add start_from: {sweepFolder.Id} below trial, and raise steps"
            );
        }
    }

    private Entry? Read(DatasetRequest request) => DatasetFile.Read<Entry>(sweepFolder, FileOf(request));

    private Entry? ReadPixels(DatasetRequest request) => DatasetFile.Read<Entry>(sweepFolder, PixelsFileOf(request));

    /// <summary>Writes an entry, unless another worker was faster. Returns the stored entry.</summary>
    private Entry ReadOrWrite(string file, Entry mine)
    {
        if (DatasetFile.Read<Entry>(sweepFolder, file) is { } recorded)
        {
            return recorded;
        }

        TryWrite(() => DatasetFile.Write(sweepFolder, file, mine, overwrite: false, claim));
        return DatasetFile.Read<Entry>(sweepFolder, file) ?? mine;
    }

    private static void TryWrite(Action write)
    {
        try
        {
            write();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // If the disk is full, the first checkpoint will fail in the same way. The trial then reports the problem and waits.
        }
    }

    /// <summary>Opens the test split that belongs to some training images. Null if there is none. Records nothing.</summary>
    private static Dataset? OpenValidation(DatasetRequest training)
    {
        try
        {
            return DatasetCatalog.Open(training with { Split = Split.Test, Flip = false });
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            return null;
        }
    }

    /// <summary>Returns the file of a data set. Its name depends only on the settings that affect <see cref="Dataset.Sha256"/>.</summary>
    private string FileOf(DatasetRequest request)
    {
        var settings =
            request.Name == KnownDataset.ImageFolder
                ? $"{request.Path}\n{request.Kind}\n{request.Patterns}"
                : $"{request.Name}\n{request.ImageSize.Setting}\n{request.Channels}";
        var heldOut = request.Validation > 0 ? $"\n{request.Validation}" : "";
        var holdsOut = request.HoldsOut ? "\nhold_out" : "";
        var version = request.SplitVersion > SplitFields.FirstVersion ? $"\nsplit {request.SplitVersion}" : "";
        return FileFor($"{settings}\n{request.Split}{heldOut}{holdsOut}{version}");
    }

    private string PixelsFileOf(DatasetRequest request) => FileFor($"{request.Path}\n{PackKey.For(request)}");

    private string FileFor(string settings) => DatasetFile.Locate(sweepFolder, settings);

    private sealed record Entry(string Name, string? Path, string Split, string Sha256)
    {
        /// <summary>The <see cref="ImageReader.Version"/>.</summary>
        public int Reader { get; init; }
    }
}
