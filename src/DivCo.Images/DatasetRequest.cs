using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Images;

/// <summary>Settings for opening a data set. Each description starts with the spec field that holds the setting.</summary>
/// <param name="Name"><c>dataset.name</c>.</param>
/// <param name="Split">Training or test images.</param>
/// <param name="ImageSize"><c>model.image_size</c>: height and width in pixels.</param>
/// <param name="Channels"><c>model.channels</c>.</param>
/// <param name="DataRoot">Folder with one subfolder for each data set (DIVCO_DATA). Null to look where system packages install data sets.</param>
public sealed record DatasetRequest(string Name, Split Split, ImageSize ImageSize, int Channels, string? DataRoot)
{
    /// <summary><c>model.input_channels</c>: channels of the input of a pair. <see cref="Channels"/> unless it's set.</summary>
    public int InputChannels
    {
        get => field > 0 ? field : Channels;
        init;
    }

    /// <summary>
    /// Kind of data that the task needs. Only an <c>image-folder</c> uses this, because its images can be read as classes, pairs or domains. Null for
    /// classes.
    /// </summary>
    public DatasetKind? Kind { get; init; }

    /// <summary><c>dataset.path</c> of an image-folder: absolute, or relative to <see cref="DataRoot"/>.</summary>
    public string? Path { get; init; }

    /// <summary>
    /// <c>dataset.load_size</c> of an image-folder: images are resized to this, then cropped to <see cref="ImageSize"/>. Null to resize images
    /// directly to <see cref="ImageSize"/>.
    /// </summary>
    public ImageSize? LoadSize { get; init; }

    /// <summary><c>dataset.flip</c>: true to mirror images at random. Test images are never mirrored.</summary>
    public bool Flip { get; init; }

    /// <summary>
    /// <c>dataset.crop</c> of an image-folder: true to use only the centre of each image. Null to crop only if the training images differ in
    /// size.
    /// </summary>
    public bool? Crop { get; init; }

    /// <inheritdoc cref="DatasetConfig.HasPatches"/>
    public bool HasPatches { get; init; }

    /// <inheritdoc cref="DatasetConfig.Format"/>
    public PixelFormat? Format { get; init; }

    /// <inheritdoc cref="DatasetConfig.InputFormat"/>
    public PixelFormat? InputFormat { get; init; }

    /// <summary>The fields that name the files of an image-folder.</summary>
    public ImagePatterns Patterns { get; init; } = new();

    /// <summary><c>dataset.validation</c> of an image-folder: the share of its images that are test images.</summary>
    public double Validation { get; init; }

    /// <summary><c>dataset.hold_out</c> of an image-folder: true to have test images if possible, and to train on none of their copies.</summary>
    public bool HoldsOut { get; init; }

    /// <summary><c>dataset.split_version</c> of an image-folder.</summary>
    public int SplitVersion { get; init; } = SplitFields.FirstVersion;

    /// <summary>The rules for the files of an image-folder.</summary>
    public ImageReader Reader { get; init; } = ImageReader.Latest;

    /// <summary>Cache folder for the data set's pack. Null for <see cref="CacheFolder.Root"/>.</summary>
    public string? Cache { get; init; }

    /// <summary>True if a folder named test is the validation set, and each class gives its own share.</summary>
    internal bool HasFirstSplit => SplitVersion == SplitFields.FirstVersion;

    /// <summary>Creates the request for the data set of a trial.</summary>
    public static DatasetRequest For(TrainingConfig config, Split split, string? dataRoot) =>
        Create(config.Task, config.Dataset, config.Model, split, dataRoot);

    /// <summary>Creates the request for the data set of a trial. The trial may still lack settings that have nothing to do with its images.</summary>
    public static DatasetRequest For(TrialSpec trial, Split split, string? dataRoot) =>
        Create(trial.Task, DatasetConfig.Parse(trial), TrialSettings.Read<ModelConfig>(trial), split, dataRoot);

    private static DatasetRequest Create(
        string task,
        DatasetConfig dataset,
        ModelConfig model,
        Split split,
        string? dataRoot
    ) =>
        new(dataset.Name, split, model.ImageSize, model.Channels, dataRoot)
        {
            InputChannels = model.InputChannels,
            Kind = DatasetKinds.NeededBy(task),
            Path = dataset.Path,
            Reader = dataset.Reader,
            LoadSize = dataset.LoadSize,
            Crop = dataset.Crop,
            HasPatches = dataset.HasPatches,
            Format = dataset.Format,
            InputFormat = dataset.InputFormat,
            Patterns = dataset.Patterns,
            Validation = dataset.Validation,
            HoldsOut = dataset.HoldsOut,
            SplitVersion = dataset.SplitVersion ?? SplitFields.FirstVersion,
            Flip = dataset.Flip && split == Split.Train,
        };
}
