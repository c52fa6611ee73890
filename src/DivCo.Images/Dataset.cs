using DivCo.Formats;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;

namespace DivCo.Images;

/// <summary>
/// Images for training or evaluation, read-only and shared by all devices of a process. Depending on the task, they are
/// <see cref="LabelledImages"/>, <see cref="ImagePairs"/> or <see cref="ImageDomains"/>.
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

    /// <summary>Shape of one condition: [classes], or [C, H, W] for an image.</summary>
    internal abstract long[] ConditionShape { get; }

    /// <summary>True if divco draws the images itself, as plain shapes.</summary>
    internal bool IsSynthetic => KnownDataset.All.Any(known => known.Name == Name && known.HasModes);

    /// <summary>True if images keep their own scale, and some have another size than the part that the model sees.</summary>
    internal bool HasPatches =>
        Packed is { Form.Size: null } packed && packed.Index.Rows.Any(row => row.Size != ImageSize);

    /// <summary>Kind of data in the set: labelled images, pairs or two domains.</summary>
    internal abstract DatasetKind Kind { get; }

    /// <summary>Text that changes with every setting that gives other pixels, except for the model's size and channels.</summary>
    internal string Form => $"{Packed?.Form}";

    /// <summary>Mean size of a stored row. Each read checks all of it. 0 for data sets that compute their images.</summary>
    internal double MeanRowBytes =>
        Packed?.Index is { } index ? index.Rows.Average(row => index.Description.BytesOf(row)) : 0;

    /// <summary>The stored images. Null for data sets that compute their images.</summary>
    private protected virtual PackedImages? Packed => null;

    /// <summary>Returns what a checkpoint stores about these images.</summary>
    public TrainedData Describe() => new(Name, Sha256, PixelsSha256, (this as LabelledImages)?.ClassNames, Preparation);

    /// <summary>Lists the images of a folder or an upload. Empty for a built-in data set.</summary>
    public IEnumerable<ImageIdentity> ListImages() => Packed?.ListImages() ?? [];

    /// <summary>Casts this data set to the kind that a task needs.</summary>
    /// <exception cref="TrainingConfigException">The data set is of another kind. The message lists the data sets that fit the task.</exception>
    internal T As<T>(string task)
        where T : Dataset => this as T ?? throw DatasetKinds.Mismatch(this, task);

    /// <summary>Returns the name of a row for users: its file below the data set's folder, or otherwise its number, as in "row 1844".</summary>
    /// <param name="stream">0, except for domain B.</param>
    internal virtual string NameRow(int stream, int index) => FindFile(stream, index) ?? $"example {index}";

    /// <summary>Like <see cref="NameRow"/>, but null if the row has only its number.</summary>
    internal virtual string? FindFile(int stream, int index) => Packed?.FindFile(index);

    /// <summary>Returns a line for each held-out row that equals one of these rows. It compares all rows.</summary>
    internal IEnumerable<string> FindRepeatedRows(Dataset heldOut)
    {
        if (Packed is not { } own || heldOut.Packed is not { } other)
        {
            return [];
        }

        return from pair in own.FindEqualSamples(other)
            select $"validation {NameSample(other, pair.Other)} is training {NameSample(own, pair.Own)}";

        static string NameSample(PackedImages images, int number) => images.FindFile(number) ?? $"example {number}";
    }

    /// <summary>Copies a condition: a one-hot vector, or an image with values in [-1, 1].</summary>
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
