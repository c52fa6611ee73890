using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using SkiaSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Export;

/// <summary>Draws generated images as one picture, with a row for each condition and a column for each latent.</summary>
public static class SampleGrid
{
    private const int Gutter = 2;
    private const byte GutterLevel = 96; // A grey on which both black and white images stand out.
    private const int LegibleSize = 96; // Smaller images are enlarged by an integer factor to at least this many pixels.
    private const int MaxSide = 16_384;
    private const int OverviewSide = 4608;
    private const int ZlibLevel = 3;

    private static readonly TimeSpan _frameTime = TimeSpan.FromMilliseconds(80);

    /// <summary>Encodes the grid as PNG. The same images give the same bytes.</summary>
    /// <param name="images">[rows, columns, channels, size, size] in [-1, 1]. Values outside are clipped, NaN is black.</param>
    /// <param name="channels">1 (grey) or 3 (red, green, blue).</param>
    /// <param name="names">Name of each row, drawn beside it. Null for no names.</param>
    /// <exception cref="ArgumentException">The sizes don't match the images, or the picture would be wider or higher than 16,384 pixels.</exception>
    public static byte[] EncodePng(
        ReadOnlySpan<float> images,
        int rows,
        int columns,
        int channels,
        int size,
        IEnumerable<string>? names = null
    )
    {
        using var bitmap = Draw(images, rows, columns, channels, size, new RowNames(names ?? []));
        using var pixels = bitmap.PeekPixels();

        // This filter stores the difference between each row of pixels and the row above. The difference is mostly zero, because enlarged images
        // repeat each row. Trying all filters would take most of the encoding time.
        using var png = pixels.Encode(new SKPngEncoderOptions(SKPngEncoderFilterFlags.Up, ZlibLevel))
            ?? throw new InvalidOperationException(
                $"failed to encode a picture of {bitmap.Width} x {bitmap.Height} pixels as PNG"
            );
        return png.ToArray();
    }

    /// <summary>Encodes grids as one animated WebP that plays forwards and backwards in a loop.</summary>
    /// <param name="frames">The grids, each in the format of <see cref="EncodePng"/>.</param>
    /// <inheritdoc cref="EncodePng"/>
    public static byte[] EncodeAnimation(
        IReadOnlyList<float[]> frames,
        int rows,
        int columns,
        int channels,
        int size,
        IEnumerable<string>? names = null
    )
    {
        var written = new RowNames(names ?? []);
        var bitmaps = frames.Select(frame => Draw(frame, rows, columns, channels, size, written)).ToList();
        try
        {
            SKWebpEncoderFrame[] run =
            [
                .. bitmaps
                    .Concat(Enumerable.Reverse(bitmaps).Skip(1).SkipLast(1))
                    .Select(bitmap => new SKWebpEncoderFrame(bitmap, _frameTime)),
            ];
            using var webp = SKWebpEncoder.EncodeAnimated(
                run,
                new SKWebpEncoderOptions(SKWebpEncoderCompression.Lossless, 50)
            )
                ?? throw new InvalidOperationException(
                    $"failed to encode {frames.Count} pictures of {bitmaps[0].Width} x {bitmaps[0].Height} pixels as WebP"
                );
            return webp.ToArray();
        }
        finally
        {
            bitmaps.ForEach(bitmap => bitmap.Dispose());
        }
    }

    /// <summary>Returns the label for a condition's row: its name, or its number if the name has letters that can't be drawn.</summary>
    public static string Label(string name, int number) => RowNames.Label(name, number);

    private static SKBitmap Draw(
        ReadOnlySpan<float> images,
        int rows,
        int columns,
        int channels,
        int size,
        RowNames names
    )
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(rows, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(columns, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(size, 1);
        if (channels is not (1 or 3))
        {
            throw new ArgumentOutOfRangeException(nameof(channels), channels, "images must have 1 or 3 channels");
        }

        int scale = ScaleOf(size);
        long cell = ((long)size * scale) + Gutter;
        if (Math.Max(rows * cell, (columns * cell) + names.Width) + Gutter > MaxSide)
        {
            throw new ArgumentException(
                $"a grid of {rows} x {columns} images of {size} pixels is larger than {MaxSide} pixels; show fewer images"
            );
        }

        if (images.Length != (long)rows * columns * channels * size * size)
        {
            throw new ArgumentException(
                $"expected {rows} x {columns} images of {channels} x {size} x {size} values, found {images.Length} values",
                nameof(images)
            );
        }

        var info = new SKImageInfo(
            names.Width + (int)(columns * cell) + Gutter,
            (int)(rows * cell) + Gutter,
            channels == 1 ? SKColorType.Gray8 : SKColorType.Rgba8888,
            SKAlphaType.Opaque
        );
        var bitmap = new SKBitmap(info);
        using SKPixmap pixels = bitmap.PeekPixels();
        Paint(images, columns, channels, size, scale, names, pixels);
        return bitmap;
    }

    /// <summary>Returns how many images fit side by side in a picture that is small enough to keep in memory and to view.</summary>
    internal static int CountFitting(int size) => OverviewSide / ((size * ScaleOf(size)) + Gutter);

    /// <summary>Returns the factor by which images are enlarged in the picture.</summary>
    internal static int ScaleOf(int size) => Math.Max(1, (LegibleSize + size - 1) / size);

    private static void Paint(
        ReadOnlySpan<float> images,
        int columns,
        int channels,
        int size,
        int scale,
        RowNames names,
        SKPixmap pixels
    )
    {
        Span<byte> picture = pixels.GetPixelSpan();
        picture.Fill(GutterLevel);
        int cell = (size * scale) + Gutter;
        int bytes = pixels.BytesPerPixel;
        for (int top = Gutter; top < pixels.Height; top += cell)
        {
            if (names.Width > 0)
            {
                names.Write(top / cell, picture, pixels.RowBytes, bytes, top + (cell / 2));
            }

            for (int row = 0; row < size; row++)
            {
                Span<byte> line = picture.Slice((top + (row * scale)) * pixels.RowBytes, pixels.RowBytes);
                for (int column = 0; column < columns; column++)
                {
                    int image = ((top / cell) * columns) + column;
                    ReadOnlySpan<float> planes = images.Slice(image * channels * size * size, channels * size * size);
                    PaintRow(
                        planes[(row * size)..],
                        size,
                        height: size,
                        channels,
                        scale,
                        line.Slice((names.Width + Gutter + (column * cell)) * bytes, size * scale * bytes)
                    );
                }

                // Repeat the line of pixels to enlarge the images, but not the names beside them.
                Span<byte> enlarged = line[(names.Width * bytes)..];
                for (int copy = 1; copy < scale; copy++)
                {
                    enlarged.CopyTo(
                        picture[(((top + (row * scale) + copy) * pixels.RowBytes) + (names.Width * bytes))..]
                    );
                }
            }
        }
    }

    /// <summary>Draws one row of pixels of an image.</summary>
    /// <param name="planes">The image's values, starting with the first value of this row in the first channel.</param>
    internal static void PaintRow(
        ReadOnlySpan<float> planes,
        int size,
        int height,
        int channels,
        int scale,
        Span<byte> line
    )
    {
        int bytes = channels == 1 ? 1 : 4;
        for (int x = 0; x < size; x++)
        {
            Span<byte> pixel = line.Slice(x * scale * bytes, bytes);
            pixel.Fill(byte.MaxValue);
            for (int channel = 0; channel < channels; channel++)
            {
                pixel[channel] = Level(planes[(channel * size * height) + x]);
            }

            for (int copy = 1; copy < scale; copy++)
            {
                pixel.CopyTo(line[(((x * scale) + copy) * bytes)..]);
            }
        }
    }

    /// <summary>Converts a value to a grey level: -1 to 0, 1 to 255, rounded to the nearest level.</summary>
    internal static byte Level(float value) =>
        (byte)Math.Clamp(Math.Floor((((double)value + 1) * 127.5) + 0.5), 0, 255);
}

/// <summary>
/// Arranges the images of a sample picture: a row for each condition. If conditions are images, each row starts with the condition's image.
/// </summary>
internal static class SamplePicture
{
    /// <param name="samples">Images as returned by <see cref="FixedSamples.Generate"/>.</param>
    /// <returns>Images [rows, columns, C, H, W].</returns>
    public static (int Rows, int Columns, float[] Images) Arrange(GanTask task, float[] samples)
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var conditions = task.PictureConditions;
        var rowLength = samples.Length / conditions.Count;
        var imageLength = rowLength / FixedSamples.PerCondition;
        var inputs = conditions.Select(task.ConditionImage).OfType<Tensor>().ToList();
        var columns = FixedSamples.PerCondition + (inputs.Count > 0 ? 1 : 0);
        var images = new float[conditions.Count * columns * imageLength];
        for (var row = 0; row < conditions.Count; row++)
        {
            var cells = images.AsSpan(row * columns * imageLength, columns * imageLength);
            if (inputs.Count > 0)
            {
                ComputeDevice.Read(inputs[row], cells);
            }

            samples.AsSpan(row * rowLength, rowLength).CopyTo(cells[^rowLength..]);
        }

        return (conditions.Count, columns, images);
    }
}

/// <summary>Encodes a single generated image without enlarging it.</summary>
public static class ImagePng
{
    /// <summary>Encodes an image as PNG.</summary>
    /// <param name="image">[channels, height, width] in [-1, 1]. Values outside are clipped, NaN is black.</param>
    /// <param name="channels">1 (grey) or 3 (red, green, blue).</param>
    public static byte[] Encode(ReadOnlySpan<float> image, int channels, int width)
    {
        var height = image.Length / channels / width;
        var info = new SKImageInfo(
            width,
            height,
            channels == 1 ? SKColorType.Gray8 : SKColorType.Rgba8888,
            SKAlphaType.Opaque
        );
        using var bitmap = new SKBitmap(info);
        using var pixels = bitmap.PeekPixels();
        var levels = pixels.GetPixelSpan();
        for (var y = 0; y < height; y++)
        {
            SampleGrid.PaintRow(
                image[(y * width)..],
                width,
                height,
                channels,
                scale: 1,
                levels[(y * pixels.RowBytes)..]
            );
        }

        using var png = pixels.Encode(SKPngEncoderOptions.Default)
            ?? throw new InvalidOperationException($"failed to encode an image of {width} x {height} pixels as PNG");
        return png.ToArray();
    }
}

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
