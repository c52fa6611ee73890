using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using SkiaSharp;

namespace DivCo.Training.Pictures;

/// <summary>Several pictures side by side, each below its caption.</summary>
public static class PictureSheet
{
    private const int Gap = 24;
    private const int Margin = 8;

    /// <summary>Draws the sheet, and returns it as PNG.</summary>
    /// <param name="pictures">PNG files, each with the lines of its caption.</param>
    /// <exception cref="InvalidDataException">A picture is damaged or too large.</exception>
    public static byte[] EncodePng(IReadOnlyList<(byte[] Png, string[] Caption)> pictures) =>
        EncodePng(pictures.Select(picture => (ImageDecoder.Decode(picture.Png), picture.Caption)));

    /// <exception cref="InvalidDataException">The pictures are too large.</exception>
    internal static byte[] EncodePng(IEnumerable<(Pixels Pixels, string[] Caption)> pictures)
    {
        var panels = pictures
            .Select(picture => new Panel(picture.Pixels, new(picture.Caption, mostLetters: 80)))
            .ToList();
        var top = (panels.Max(panel => panel.Caption.Count) * SamplePicture.LineHeight) + (2 * Margin);
        var width = panels.Sum(panel => panel.Width + Gap) - Gap;
        var height = top + panels.Max(panel => panel.Picture.Height);
        if ((long)width * height > ImageLimits.MaxPixels)
        {
            throw new InvalidDataException($"would make the sheet too large, with {width} x {height} pixels");
        }

        using var sheet = new SKBitmap(new SKImageInfo(width, height, SKColorType.Rgba8888, SKAlphaType.Opaque));
        sheet.Erase(new SKColor(32, 32, 32));
        var left = 0;
        foreach (var panel in panels)
        {
            SamplePicture.Write(sheet, panel.Caption, left, Margin);
            Paint(panel.Picture, sheet.GetPixelSpan(left, top), sheet.RowBytes);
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
