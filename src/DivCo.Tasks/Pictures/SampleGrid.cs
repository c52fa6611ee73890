using System.Numerics;
using DivCo.Engine.Pictures;
using DivCo.Formats;
using DivCo.Images;
using SkiaSharp;

namespace DivCo.Tasks.Pictures;

/// <summary>Draws generated images as one picture, with a row for each condition and a column for each latent.</summary>
public static class SampleGrid
{
    internal const int Gutter = 2;
    internal const byte GutterLevel = 96; // A grey on which both black and white images stand out.
    private const int LegibleSize = 96; // Smaller images are enlarged by an integer factor to at least this many pixels.
    private const int MaxSide = 16_384;
    private const int OverviewSide = 4608;

    private static readonly TimeSpan _frameTime = TimeSpan.FromMilliseconds(80);

    /// <summary>Encodes the grid as PNG. The same images give the same bytes.</summary>
    /// <param name="images">[rows, columns, channels, H, W] in [-1, 1]. Values outside are clipped, NaN is black.</param>
    /// <param name="channels">1 (grey) or 3 (red, green, blue).</param>
    /// <param name="names">Name of each row, drawn beside it. Null for no names.</param>
    /// <exception cref="ArgumentException">The sizes don't match the images, or the picture would be wider or higher than 16,384 pixels.</exception>
    public static byte[] EncodePng(
        ReadOnlySpan<float> images,
        int rows,
        int columns,
        int channels,
        ImageSize size,
        IEnumerable<string>? names = null
    )
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(size.Shorter, 1, nameof(size));
        using var bitmap = Draw(images, rows, columns, channels, size, new RowNames(names ?? []));
        return Png.Encode(bitmap);
    }

    /// <summary>Encodes grids as one animated WebP that plays forwards and backwards in a loop.</summary>
    /// <param name="frames">The grids, each in the format of <see cref="EncodePng"/>.</param>
    /// <inheritdoc cref="EncodePng"/>
    public static byte[] EncodeAnimation(
        IReadOnlyList<float[]> frames,
        int rows,
        int columns,
        int channels,
        ImageSize size,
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

    /// <summary>Returns the number of channels of a data set's pictures: 1 if all its images are grey, otherwise 3.</summary>
    internal static int CountColours(Dataset dataset) =>
        dataset is { Channels: 1 } and not ImagePairs { InputChannels: > 1 } ? 1 : 3;

    /// <summary>
    /// Converts an image for a picture. Grey and RGB stay as they are. With any other number of channels, each channel has a hue, so each label of a
    /// map gets its own colour. A pixel mixes the hues by the values of its channels, and is as bright as the largest one.
    /// </summary>
    /// <param name="image">[channels, H, W] in [-1, 1].</param>
    /// <param name="colours">Channels of the result, from <see cref="CountColours"/>.</param>
    internal static float[] ToVisible(ReadOnlySpan<float> image, int channels, int colours)
    {
        if (channels is 1 or 3)
        {
            return channels == colours ? [.. image] : [.. image, .. image, .. image];
        }

        var hues = Enumerable.Range(0, channels).Select(ChooseHue).ToArray();
        var pixels = image.Length / channels;
        var visible = new float[3 * pixels];
        for (var pixel = 0; pixel < pixels; pixel++)
        {
            var mix = Vector3.Zero;
            var largest = 0f;
            for (var channel = 0; channel < channels; channel++)
            {
                var weight = Level(image[(channel * pixels) + pixel]) / 255f;
                mix += weight * new Vector3(hues[channel].Red, hues[channel].Green, hues[channel].Blue);
                largest = Math.Max(largest, weight);
            }

            mix *= 2 * largest / Math.Max(1, Math.Max(mix.X, Math.Max(mix.Y, mix.Z)));
            visible[pixel] = mix.X - 1;
            visible[pixels + pixel] = mix.Y - 1;
            visible[(2 * pixels) + pixel] = mix.Z - 1;
        }

        return visible;
    }

    /// <summary>Returns the colour of a channel or a label. Steps of the golden angle keep any number of them apart.</summary>
    private static SKColor ChooseHue(int number) => SKColor.FromHsv((ushort)number * 137.508f % 360, 100, 100);

    private static SKBitmap Draw(
        ReadOnlySpan<float> images,
        int rows,
        int columns,
        int channels,
        ImageSize size,
        RowNames names
    )
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(rows, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(columns, 1);
        ArgumentOutOfRangeException.ThrowIfLessThan(size.Shorter, 1, nameof(size));
        if (channels is not (1 or 3))
        {
            throw new ArgumentOutOfRangeException(nameof(channels), channels, "images must have 1 or 3 channels");
        }

        var cell = CellOf(size);
        if (Math.Max((long)rows * cell.Height, ((long)columns * cell.Width) + names.Width) + Gutter > MaxSide)
        {
            throw new ArgumentException(
                $"a grid of {rows} x {columns} images of {size} pixels is larger than {MaxSide} pixels; show fewer images"
            );
        }

        if (images.Length != (long)rows * columns * channels * size.Pixels)
        {
            throw new ArgumentException(
                $"expected {rows} x {columns} images of {channels} x {size} values, found {images.Length} values",
                nameof(images)
            );
        }

        var info = new SKImageInfo(
            names.Width + (columns * cell.Width) + Gutter,
            (rows * cell.Height) + Gutter,
            channels == 1 ? SKColorType.Gray8 : SKColorType.Rgba8888,
            SKAlphaType.Opaque
        );
        var bitmap = new SKBitmap(info);
        using SKPixmap pixels = bitmap.PeekPixels();
        pixels.GetPixelSpan().Fill(GutterLevel);
        Paint(images, columns, channels, size, names, pixels);
        return bitmap;
    }

    /// <summary>Returns how many images fit side by side in a picture that is small enough to keep in memory and to view.</summary>
    internal static int CountFitting(ImageSize size) => OverviewSide / CellOf(size).Longer;

    /// <summary>Returns the factor by which images are enlarged in the picture.</summary>
    internal static int ScaleOf(ImageSize size) => (LegibleSize + size.Longer - 1) / size.Longer;

    /// <summary>Returns the room of an image in the picture, with its gutter. It's high enough for the name of a row.</summary>
    private static ImageSize CellOf(ImageSize size) =>
        new(Math.Max(RowNames.Height, size.Height * ScaleOf(size)) + Gutter, (size.Width * ScaleOf(size)) + Gutter);

    private static void Paint(
        ReadOnlySpan<float> images,
        int columns,
        int channels,
        ImageSize size,
        RowNames names,
        SKPixmap pixels
    )
    {
        Span<byte> picture = pixels.GetPixelSpan();
        var cell = CellOf(size);
        var scale = ScaleOf(size);
        var bytes = pixels.BytesPerPixel;
        var stride = pixels.RowBytes;
        for (int image = 0; image < images.Length / channels / size.Pixels; image++)
        {
            var (row, column) = Math.DivRem(image, columns);
            var left = names.Width + Gutter + (column * cell.Width);
            var top = Gutter + (row * cell.Height);
            if (column == 0 && names.Width > 0)
            {
                names.Write(row, picture, stride, bytes, top + (cell.Height / 2));
            }

            for (int y = 0; y < size.Height; y++)
            {
                int start = ((top + (y * scale)) * stride) + (left * bytes);
                Span<byte> line = picture.Slice(start, size.Width * scale * bytes);
                line.Fill(byte.MaxValue); // opaque
                for (int channel = 0; channel < channels; channel++)
                {
                    var values = images[((((image * channels) + channel) * size.Pixels) + (y * size.Width))..];
                    for (int x = 0; x < size.Width * scale; x++)
                    {
                        line[(x * bytes) + channel] = Level(values[x / scale]);
                    }
                }

                for (int copy = 1; copy < scale; copy++)
                {
                    line.CopyTo(picture[(start + (copy * stride))..]);
                }
            }
        }
    }

    /// <summary>Converts a value to a grey level: -1 to 0, 1 to 255, rounded to the nearest level.</summary>
    internal static byte Level(float value) =>
        (byte)Math.Clamp(Math.Floor((((double)value + 1) * 127.5) + 0.5), 0, 255);
}
