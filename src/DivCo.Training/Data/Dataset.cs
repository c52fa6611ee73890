using System.Text.Json.Serialization;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data.Packs;

namespace DivCo.Training.Data;

/// <summary>
/// Images for training or evaluation, read-only and shared by all devices of a process. Depending on the task, they are
/// <see cref="LabelledImages"/>, <see cref="ImagePairs"/>, <see cref="ImageDomains"/> or <see cref="TensorRows"/>.
/// </summary>
public abstract class Dataset(string name, int channels, ImageSize imageSize, string sha256)
{
    /// <summary>Name of the data set, as in a spec's <c>dataset.name</c>.</summary>
    public string Name => name;

    /// <summary>Number of channels of the images that a model generates.</summary>
    public int Channels => channels;

    /// <summary>Height and width of an image in pixels.</summary>
    public ImageSize ImageSize { get; private protected init; } = imageSize;

    /// <summary>SHA-256 (lower-case hex) that identifies the images and their order.</summary>
    public string Sha256 { get; private protected init; } = sha256;

    /// <summary>
    /// SHA-256 of the prepared images and their labels, which this process has computed from the pack. Whatever is shared between sweeps must
    /// compare it: for an upload, <see cref="Sha256"/> is only what the sender claims.
    /// </summary>
    public string PixelsSha256 => Packed?.PixelsSha256 ?? Sha256;

    /// <summary>Number of conditions for which a model can generate images: labels, or images to translate.</summary>
    public abstract int Conditions { get; }

    /// <summary>Files that were skipped because they can't be used, each with the reason.</summary>
    public IReadOnlyList<string> Skipped => Packed?.Facts.Report?.Skipped ?? [];

    /// <summary>Settings with which the images were prepared. Null for data sets that always have the model's size.</summary>
    public ImagePreparation? Preparation => Packed?.Preparation;

    /// <summary>Why images come from their files instead of a pack, which is slow. Null if none has. It can appear during training.</summary>
    public string? Warning => Packed?.Warning;

    /// <summary>Number of values in one image: channels * height * width.</summary>
    public int ImageLength => Channels * ImageSize.Pixels;

    /// <summary>Shape of one condition: [classes] or [attributes], or [C, H, W] for an image.</summary>
    internal abstract long[] ConditionShape { get; }

    /// <summary>True if divco draws the images itself, as plain shapes.</summary>
    internal bool IsSynthetic => Name is Modes.DatasetName or Fills.DatasetName;

    /// <summary>Kind of data in the set: labelled images, pairs, two domains or tensors.</summary>
    internal abstract DatasetKind Kind { get; }

    /// <summary>Text that changes with every setting that gives other pixels, except for the model's size and channels.</summary>
    internal string Form => $"{Packed?.Form}";

    /// <summary>The stored images. Null for data sets that compute their images.</summary>
    private protected virtual PackedImages? Packed => null;

    /// <summary>Casts this data set to the kind that a task needs.</summary>
    /// <exception cref="TrainingConfigException">The data set is of another kind. The message lists the data sets that fit the task.</exception>
    internal T As<T>(string task)
        where T : Dataset => this as T ?? throw DatasetKinds.Mismatch(this, task);

    /// <summary>Copies a condition: a one-hot vector, a vector of attributes, or an image with values in [-1, 1].</summary>
    internal abstract void CopyCondition(int condition, Span<float> values);

    private protected void Check(int index, int count, Span<float> destination, int length, string what = "images")
    {
        if ((uint)index >= (uint)count)
        {
            throw new ArgumentOutOfRangeException(nameof(index), index, $"{Name} has {what} 0 to {count - 1}");
        }

        if (destination.Length != length)
        {
            throw new ArgumentException(
                $"an image of {Name} has {length} values ({length / ImageSize.Pixels} x {ImageSize}), not {destination.Length}",
                nameof(destination)
            );
        }
    }
}

/// <summary>Settings with which the images of a folder or a pack were prepared. <see cref="Dataset.Sha256"/> doesn't depend on them.</summary>
/// <param name="LoadSize">Height after resizing, before a window of the model's size is cropped. For patches, their height.</param>
/// <param name="Crop">True if only the centre of each image is used.</param>
/// <param name="Format">Format of the images that the model generates. Null for ordinary 8-bit images.</param>
/// <param name="InputFormat">The same for the inputs of pairs.</param>
public sealed record ImagePreparation(
    int LoadSize,
    bool Crop,
    PixelFormat? Format = null,
    PixelFormat? InputFormat = null
);

/// <summary>Thrown if a data set can't be used. The message names the field or file, the value found, the allowed values and the fix.</summary>
public sealed class DatasetException(string message, Exception? inner = null) : Exception(message, inner)
{
    /// <summary>True if the only problem is that the data set has no test images.</summary>
    public bool IsWithoutTestImages { get; init; }
}

/// <summary>The two parts of a data set.</summary>
public enum Split
{
    /// <summary>Training images.</summary>
    Train,

    /// <summary>Test images: used only for evaluation, never for training.</summary>
    Test,
}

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

    /// <summary><c>dataset.subfolders</c> of an image-folder: true to include images in subfolders of a class's folder.</summary>
    public bool Subfolders { get; init; }

    /// <summary><c>dataset.held_out</c> of an image-folder: the share of its images that are test images.</summary>
    public double HeldOut { get; init; }

    /// <summary><c>dataset.direction</c> of an image-folder with pairs: true if image B of each pair is the input and image A the target.</summary>
    public bool IsReversed { get; init; }

    /// <summary><c>dataset.labels</c> of an image-folder, with its columns. Null if the folders are the classes.</summary>
    public LabelSource? Labels { get; init; }

    /// <summary>True if the trial has a <c>step</c>. Only then may the images of a pair have different scales.</summary>
    public bool HasStep { get; init; }

    /// <summary>Cache folder for the data set's pack. Null for <see cref="CacheFolder.Root"/>.</summary>
    public string? Cache { get; init; }

    /// <summary>Creates the request for the data set of a trial.</summary>
    public static DatasetRequest For(TrainingConfig config, Split split, string? dataRoot) =>
        Create(config.Task, config.Dataset, config.Model, split, dataRoot) with
        {
            HasStep = config.Step is not null,
        };

    /// <summary>Creates the request for the data set of a trial. The trial may still lack settings that have nothing to do with its images.</summary>
    public static DatasetRequest For(TrialSpec trial, Split split, string? dataRoot) =>
        Create(trial.Task, DatasetConfig.Parse(trial), TrialSettings.Read<ModelConfig>(trial), split, dataRoot) with
        {
            HasStep = trial.HasStep,
        };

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
            LoadSize = dataset.LoadSize,
            Crop = dataset.Crop,
            HasPatches = dataset.HasPatches,
            Format = dataset.Format,
            InputFormat = dataset.InputFormat,
            Subfolders = dataset.Subfolders,
HeldOut = dataset.HeldOut,
            Labels = dataset.Labels,
            IsReversed = dataset.IsReversed,
            Flip = dataset.Flip && split == Split.Train,
        };
}

/// <summary>The kinds of data sets. Each task needs one of them. Packs store the JSON names.</summary>
public enum DatasetKind
{
    /// <summary><see cref="Data.LabelledImages"/>.</summary>
    [JsonStringEnumMemberName("classes")]
    LabelledImages,

    /// <summary><see cref="Data.ImagePairs"/>.</summary>
    [JsonStringEnumMemberName("pairs")]
    ImagePairs,

    /// <summary><see cref="Data.ImageDomains"/>.</summary>
    [JsonStringEnumMemberName("domains")]
    ImageDomains,

    /// <summary><see cref="TensorRows"/>.</summary>
    [JsonStringEnumMemberName("tensors")]
    Tensors,
}
