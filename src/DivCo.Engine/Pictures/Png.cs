using SkiaSharp;

namespace DivCo.Engine.Pictures;

/// <summary>The encoder of all pictures in the results.</summary>
public static class Png
{
    private const int ZlibLevel = 3;

    public static byte[] Encode(SKBitmap bitmap)
    {
        using var pixels = bitmap.PeekPixels();

        // This filter stores the difference between each row of pixels and the row above. The difference is mostly zero, because enlarged images
        // repeat each row. Trying all filters would take most of the encoding time.
        using var png = pixels.Encode(new SKPngEncoderOptions(SKPngEncoderFilterFlags.Up, ZlibLevel))
            ?? throw new InvalidOperationException(
                $"failed to encode a picture of {bitmap.Width} x {bitmap.Height} pixels as PNG"
            );
        return png.ToArray();
    }
}
