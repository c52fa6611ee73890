using DivCo.Protocol;
using DivCo.Training.Export;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>The values that the default metric keeps of an image.</summary>
/// <param name="Features">Values that describe its look.</param>
/// <param name="Layout">Values that describe where things are.</param>
/// <param name="Thumbnail">[at most 3 channels, 16, 16].</param>
internal sealed record ImageDescription(float[] Features, float[] Layout, float[] Thumbnail)
{
    public const int ThumbnailSide = 16;

    /// <param name="image">[channels, H, W].</param>
    public static float[] CreateThumbnail(ReadOnlySpan<float> image, ImageSize size) =>
        AreaResize.Apply(image[..Math.Min(image.Length, 3 * size.Pixels)], size, new(ThumbnailSide, ThumbnailSide));
}
