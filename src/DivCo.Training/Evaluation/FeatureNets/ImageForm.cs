using DivCo.Protocol;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>The images that an <see cref="IFeatureNet"/> gets.</summary>
/// <param name="ArePhotos">The result of <see cref="ImageDescription.ArePhotos"/>. It chooses the built-in network.</param>
internal sealed record ImageForm(int Channels, ImageSize Size, bool ArePhotos)
{
    /// <summary>Returns the shape of whole images, [images, C, H, W].</summary>
    public long[] GetShape(float[] images) => [images.Length / (Channels * Size.Pixels), .. Size.Shape(Channels)];
}
