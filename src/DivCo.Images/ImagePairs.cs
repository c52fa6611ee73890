using DivCo.Formats;

namespace DivCo.Images;

/// <summary>Pairs of an input image (the condition) and a target image, aligned pixel by pixel.</summary>
public abstract class ImagePairs(string name, int channels, ImageSize imageSize, string sha256)
    : ConditionedImages(name, channels, imageSize, sha256)
{
    /// <summary>Channels of an input image.</summary>
    public abstract int InputChannels { get; }

    /// <summary>Number of values in one input image.</summary>
    public int InputLength => InputChannels * ImageSize.Pixels;

    /// <inheritdoc/>
    public sealed override int Conditions => Count;

    internal sealed override long[] ConditionShape => ImageSize.Shape(InputChannels);

    internal sealed override DatasetKind Kind => DatasetKind.ImagePairs;

    internal override void CopyCondition(int condition, Span<float> values) =>
        CopyPair(condition, Augmentation.None, values, new float[ImageLength]);

    internal override void CopySample(int index, Augmentation augmentation, Span<float> condition, Span<float> image) =>
        CopyPair(index, augmentation, condition, image);

    /// <summary>Copies both images of a pair: channels, then rows, then columns, values in [-1, 1].</summary>
    /// <param name="augmentation">Crop and mirroring, the same for both images. Ignored if the data set wasn't opened with augmentation.</param>
    /// <param name="input"><see cref="InputLength"/> values.</param>
    /// <param name="target"><see cref="Dataset.ImageLength"/> values.</param>
    /// <exception cref="ArgumentOutOfRangeException">The index is out of range.</exception>
    /// <exception cref="ArgumentException">A span has the wrong length.</exception>
    public void CopyPair(int index, Augmentation augmentation, Span<float> input, Span<float> target)
    {
        Check(index, Count, input, InputLength, "pairs");
        Check(index, Count, target, ImageLength, "pairs");
        Copy(index, augmentation, input, target);
    }

    /// <summary>Called by <see cref="CopyPair"/>, which has already checked the arguments.</summary>
    private protected abstract void Copy(int index, Augmentation augmentation, Span<float> input, Span<float> target);
}
