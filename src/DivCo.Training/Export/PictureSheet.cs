using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using SkiaSharp;

namespace DivCo.Training.Export;

/// <summary>The pictures of several trials side by side, each below its caption.</summary>
public static class PictureSheet
{
    private const int Gap = 24;
    private const int LineHeight = RowNames.Height + 6;

    /// <summary>Draws the sheet, and returns it as PNG.</summary>
    /// <param name="pictures">PNG files, each with the lines of its caption.</param>
    /// <exception cref="InvalidDataException">A picture is damaged or too large.</exception>
    public static byte[] EncodePng(IReadOnlyList<(byte[] Png, string[] Caption)> pictures)
    {
        var panels = pictures
            .Select(picture => new Panel(ImageDecoder.Decode(picture.Png), new(picture.Caption, mostLetters: 80)))
            .ToList();
        var top = (panels.Max(panel => panel.Caption.Count) * LineHeight) + (LineHeight / 2);
        var width = panels.Sum(panel => panel.Width + Gap) - Gap;
        var height = top + panels.Max(panel => panel.Picture.Height);
        if ((long)width * height > ImageLimits.MaxPixels)
        {
            throw new InvalidDataException($"would make the sheet too large, with {width} x {height} pixels");
        }

        using var sheet = new SKBitmap(new SKImageInfo(width, height, SKColorType.Rgba8888, SKAlphaType.Opaque));
        sheet.Erase(new SKColor(32, 32, 32));
        using var pixels = sheet.PeekPixels();
        var left = 0;
        foreach (var panel in panels)
        {
            var corner = pixels.GetPixelSpan()[(left * pixels.BytesPerPixel)..];
            for (var line = 0; line < panel.Caption.Count; line++)
            {
                panel.Caption.Write(
                    line,
                    corner,
                    pixels.RowBytes,
                    pixels.BytesPerPixel,
                    (line * LineHeight) + RowNames.Height
                );
            }

            Paint(panel.Picture, corner[(top * pixels.RowBytes)..], pixels.RowBytes);
            left += panel.Width + Gap;
        }

        return SampleGrid.Encode(sheet);
    }

    private static void Paint(Pixels picture, Span<byte> rgba, int stride)
    {
        var count = picture.Size.Pixels;
        for (var colour = 0; colour < 3; colour++)
        {
            var levels = picture.Levels.AsSpan(colour % picture.Channels * count, count);
            for (var pixel = 0; pixel < count; pixel++)
            {
                var (y, x) = Math.DivRem(pixel, picture.Width);
                rgba[(y * stride) + (4 * x) + colour] = levels[pixel];
            }
        }
    }

    private sealed record Panel(Pixels Picture, RowNames Caption)
    {
        public int Width => Math.Max(Picture.Width, Caption.Width);
    }
}
