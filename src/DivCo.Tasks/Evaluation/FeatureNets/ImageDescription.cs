using DivCo.Formats;
using DivCo.Images;
using DivCo.Tasks.Pictures;

namespace DivCo.Tasks.Evaluation.FeatureNets;

/// <summary>The values that the default metric keeps of an image.</summary>
/// <param name="Features">Values that describe its look.</param>
/// <param name="Layout">Values that describe where things are.</param>
/// <param name="Thumbnail">[at most 3 channels, 16, 16].</param>
internal sealed record ImageDescription(float[] Features, float[] Layout, float[] Thumbnail)
{
    public const int ThumbnailSide = 16;

    /// <summary>
    /// Returns true if images of a data set get the <see cref="Torch.PhotoFeatures"/>, and false if they get the <see cref="Torch.FixedFilters"/>. The synthetic
    /// sets have only plain shapes, which the filters describe at a fraction of the cost.
    /// </summary>
    public static bool ArePhotos(Dataset data) => data is { Channels: 1 or 3, IsSynthetic: false };

    /// <param name="image">[channels, H, W].</param>
    public static float[] CreateThumbnail(ReadOnlySpan<float> image, ImageSize size) =>
        AreaResize.Apply(image[..Math.Min(image.Length, 3 * size.Pixels)], size, new(ThumbnailSide, ThumbnailSide));
}
