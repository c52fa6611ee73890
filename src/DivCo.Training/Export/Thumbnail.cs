using SkiaSharp;

namespace DivCo.Training.Export;

/// <summary>A thumbnail of a sample picture, for long lists: a third as wide, with a sixth of the bytes.</summary>
public static class Thumbnail
{
    private const int Quality = 80,
        Part = 3;

    /// <summary>Creates the thumbnail.</summary>
    /// <param name="png">A picture encoded by <see cref="SampleGrid"/>.</param>
    /// <returns>The thumbnail as WebP.</returns>
    /// <exception cref="InvalidDataException">The bytes aren't an image.</exception>
    public static byte[] Create(byte[] png)
    {
        using var full = SKBitmap.Decode(png)
            ?? throw new InvalidDataException("the sample picture isn't a valid image");
        var size = new SKImageInfo(
            Math.Max(1, full.Width / Part),
            Math.Max(1, full.Height / Part),
            SKColorType.Rgba8888,
            SKAlphaType.Opaque
        );
        using var small = full.Resize(size, new SKSamplingOptions(SKFilterMode.Linear, SKMipmapMode.Linear));
        using var webp = small.Encode(SKEncodedImageFormat.Webp, Quality);
        return webp.ToArray();
    }
}
