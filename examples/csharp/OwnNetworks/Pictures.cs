using SkiaSharp;
using static TorchSharp.torch;

namespace OwnNetworks;

/// <summary>Draws the training images, and converts between files and tensors.</summary>
public static class Pictures
{
    public const int Size = 32;

    /// <summary>Writes pairs: a black shape on the left, and the same shape in a random colour on the right.</summary>
    public static void DrawPairs(string folder, int count)
    {
        Directory.CreateDirectory(folder);
        var random = new Random(0);
        for (var i = 0; i < count; i++)
        {
            using var bitmap = new SKBitmap(2 * Size, Size);
            using var canvas = new SKCanvas(bitmap);
            using var paint = new SKPaint { Color = SKColors.Black, IsAntialias = true };
            var box = new SKRect(random.Next(2, 12), random.Next(2, 12), random.Next(20, 30), random.Next(20, 30));
            var corner = random.Next(12);
            canvas.Clear(SKColors.White);
            canvas.DrawRoundRect(box, corner, corner, paint);
            canvas.Translate(Size, 0);
            paint.Color = SKColor.FromHsv(random.Next(360), 80, 90);
            canvas.DrawRoundRect(box, corner, corner, paint);
            File.WriteAllBytes(Path.Combine(folder, $"{i:D4}.png"), Encode(bitmap));
        }
    }

    /// <summary>Prepares an input as the export's README.md says: on white, resized, and from -1 to 1.</summary>
    /// <returns>[1, 3, height, width].</returns>
    public static Tensor ToTensor(SKBitmap image)
    {
        var levels = image.Pixels.SelectMany(pixel => (byte[])[pixel.Red, pixel.Green, pixel.Blue, pixel.Alpha]);
        var rgba = tensor(levels.ToArray(), [1, image.Height, image.Width, 4]).permute(0, 3, 1, 2) / 255f;
        var onWhite = 1 - ((1 - rgba.narrow(1, 0, 3)) * rgba.narrow(1, 3, 1));
        var resized = nn.functional.interpolate(
            onWhite,
            [Size, Size],
            mode: InterpolationMode.Bicubic,
            align_corners: false,
            antialias: true
        );
        return (2 * resized.clamp(0, 1)) - 1;
    }

    /// <summary>Returns a PNG with the images [count, 3, height, width] side by side.</summary>
    public static byte[] ToPng(Tensor images)
    {
        var row = cat(images.unbind(), dim: 2).permute(1, 2, 0);
        var levels = ((row + 1) * 127.5).round().to(uint8).contiguous().data<byte>();
        using var bitmap = new SKBitmap(width: (int)row.shape[1], height: (int)row.shape[0]);
        bitmap.Pixels = [.. levels.Chunk(3).Select(rgb => new SKColor(rgb[0], rgb[1], rgb[2]))];
        return Encode(bitmap);
    }

    private static byte[] Encode(SKBitmap bitmap)
    {
        using var png = bitmap.Encode(SKEncodedImageFormat.Png, quality: 100);
        return png.ToArray();
    }
}
