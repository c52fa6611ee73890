using DivCo.Formats;

namespace DivCo.Tasks.Sampling;

/// <summary>The images that an <see cref="IFeatureNet"/> gets.</summary>
/// <param name="ArePhotos">Chooses the built-in network: true for ResNet18, and false for the fixed filters.</param>
internal sealed record FeatureInput(int Channels, ImageSize Size, bool ArePhotos)
{
    /// <summary>Returns the shape of whole images, [images, C, H, W].</summary>
    public long[] GetShape(float[] images) => [images.Length / (Channels * Size.Pixels), .. Size.Shape(Channels)];
}
