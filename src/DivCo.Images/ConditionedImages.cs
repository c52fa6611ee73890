using DivCo.Formats;

namespace DivCo.Images;

/// <summary>Images that each have a condition: a class or another image.</summary>
public abstract class ConditionedImages(string name, int channels, ImageSize imageSize, string sha256)
    : Dataset(name, channels, imageSize, sha256)
{
    /// <summary>Number of images or pairs.</summary>
    public abstract int Count { get; }

    /// <summary>Copies an image and its condition, with the same augmentation for both.</summary>
    internal abstract void CopySample(int index, Augmentation augmentation, Span<float> condition, Span<float> image);
}
