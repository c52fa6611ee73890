using SkiaSharp;

namespace DivCo.Engine.Pictures;

/// <summary>Several pictures side by side, each below its caption.</summary>
public static class PictureSheet
{
    private const int Gap = 24;
    private const int Margin = 8;
    private const int MaxPixels = 64 << 20;

    /// <summary>Draws the sheet, and returns it as PNG.</summary>
    /// <param name="pictures">The pictures, each with the lines of its caption.</param>
    /// <exception cref="InvalidDataException">The pictures are too large.</exception>
    public static byte[] EncodePng(IEnumerable<(SheetPicture Picture, string[] Caption)> pictures)
    {
        var panels = pictures
            .Select(picture => new Panel(picture.Picture, new(picture.Caption, mostLetters: 80)))
            .ToList();
        var top = (panels.Max(panel => panel.Caption.Count) * RowNames.LineHeight) + (2 * Margin);
        var width = panels.Sum(panel => panel.Width + Gap) - Gap;
        var height = top + panels.Max(panel => panel.Picture.Height);
        if ((long)width * height > MaxPixels)
        {
            throw new InvalidDataException($"would make the sheet too large, with {width} x {height} pixels");
        }

        using var sheet = new SKBitmap(new SKImageInfo(width, height, SKColorType.Rgba8888, SKAlphaType.Opaque));
        sheet.Erase(new SKColor(32, 32, 32));
        var left = 0;
        foreach (var panel in panels)
        {
            panel.Caption.Write(sheet, left, Margin);
            Paint(panel.Picture, sheet.GetPixelSpan(left, top), sheet.RowBytes);
            left += panel.Width + Gap;
        }

        return Png.Encode(sheet);
    }

    private static void Paint(SheetPicture picture, Span<byte> rgba, int stride)
    {
        var count = picture.Width * picture.Height;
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

    private sealed record Panel(SheetPicture Picture, RowNames Caption)
    {
        public int Width => Math.Max(Picture.Width, Caption.Width + Margin);
    }
}

/// <summary>A picture for a <see cref="PictureSheet"/>, grey or in colour.</summary>
/// <param name="Levels">The bytes of [channels, height, width].</param>
public sealed record SheetPicture(int Width, int Height, int Channels, ArraySegment<byte> Levels);
