using System.Drawing;
using System.Numerics.Tensors;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Images;

/// <summary>An image with the values that a file or a pack stores. All conversions give the same bits on every machine.</summary>
/// <param name="Levels">The bytes of [channels, height, width].</param>
internal sealed record Pixels(int Width, int Height, PixelFormat Format, ArraySegment<byte> Levels)
{
    // Luma weights of ITU-R BT.601 with 16 fractional bits. They sum to one, so grey pixels keep their level.
    private const int Red = 19_595,
        Green = 38_470,
        Blue = 7_471,
        Half = 1 << 15;

    /// <summary>Creates an image that isn't a label map.</summary>
    public Pixels(int width, int height, int channels, byte[] levels)
        : this(width, height, new PixelFormat(channels), levels) { }

    public int Channels => Format.Channels;

    public ImageSize Size => new(Height, Width);

    /// <summary>True if the file has transparent pixels, which were blended with white.</summary>
    public bool OnWhite { get; init; }

    /// <summary>True if the file has several frames. Only the first one was decoded.</summary>
    public bool IsAnimated { get; init; }

    /// <summary>True if the values are indices into the file's palette.</summary>
    public bool IsIndexed { get; init; }

    /// <summary>Creates an image. Numbers are rounded and clipped, and NaN becomes 0.</summary>
    /// <param name="number">Returns the stored value at a position in [channels, height, width].</param>
    public static Pixels Create(ImageSize size, PixelFormat format, Func<int, double> number)
    {
        var levels = new byte[checked(format.Channels * size.Pixels)];
        for (var i = 0; i < levels.Length; i++)
        {
            levels[i] = byte.CreateSaturating(Math.Floor(number(i) + 0.5));
        }

        return new(size.Width, size.Height, format, levels);
    }

    /// <summary>Converts a generated image to stored values. In a label map, each pixel gets the label with the largest value.</summary>
    /// <param name="values">[model channels, height, width] in [-1, 1].</param>
    public static Pixels FromValues(IReadOnlyList<float> values, ImageSize size, PixelFormat format)
    {
        return Create(size, format, format.Labels is null ? i => ToNumber(values[i]) : FindLargest);

        static double ToNumber(double value) => 127.5 + (value * 127.5);

        double FindLargest(int pixel) =>
            Enumerable.Range(0, format.ModelChannels).MaxBy(label => values[(label * size.Pixels) + pixel]);
    }

    /// <summary>Copies a window as the networks see it. A label's channel is 1 where the label is, and -1 elsewhere.</summary>
    /// <param name="values">Receives [model channels, height, width].</param>
    public void CopyTo(Span<float> values, Rectangle window)
    {
        var plane = window.Width * window.Height;
        var run = window.Size == new Size(Width, Height) ? Channels * plane : window.Width;
        for (var start = 0; start < Channels * plane; start += run)
        {
            var stored = Levels.AsSpan(FindRow(window, start / window.Width), run);
            if (Format.Labels is null)
            {
                PixelValues.Scale(stored, values.Slice(start, run));
            }
            else
            {
                TensorPrimitives.ConvertChecked(stored, values.Slice(start, run));
            }
        }

        if (Format.Labels is not null)
        {
            // The first channel has the positions of the labels, so it's overwritten last.
            for (var label = Format.ModelChannels - 1; label >= 0; label--)
            {
                for (var i = 0; i < plane; i++)
                {
                    values[(label * plane) + i] = values[i] == label ? 1 : -1;
                }
            }
        }
    }

    /// <summary>Returns the whole image as the networks see it, [model channels, height, width].</summary>
    public float[] ToValues()
    {
        var values = new float[checked(Format.ModelChannels * Width * Height)];
        CopyTo(values, new(0, 0, Width, Height));
        return values;
    }

    public Pixels Window(Rectangle window)
    {
        if (window.Size == new Size(Width, Height))
        {
            return this;
        }

        var part = new byte[Channels * window.Height * window.Width];
        for (var row = 0; row < Channels * window.Height; row++)
        {
            Levels.AsSpan(FindRow(window, row), window.Width).CopyTo(part.AsSpan(row * window.Width));
        }

        return this with
        {
            Width = window.Width,
            Height = window.Height,
            Levels = part,
        };
    }

    /// <summary>Returns an image of at least this size. A smaller one is mirrored at its right and lower edges.</summary>
    public Pixels Extend(ImageSize least)
    {
        var size = new ImageSize(Math.Max(Height, least.Height), Math.Max(Width, least.Width));
        return size == Size ? this : Pick(size, (place, side, _) => Mirror(place % (2 * side), side));

        static int Mirror(int place, int side) => Math.Min(place, (2 * side) - 1 - place);
    }

    /// <summary>Resizes the image without blending: each pixel gets the value of the nearest one.</summary>
    public Pixels ResizeNearest(ImageSize size) =>
        Pick(size, (place, side, newSide) => ((2 * place) + 1) * side / (2 * newSide));

    /// <summary>Returns an image with the same values in another format. Converts between grey and colour, and finds the labels of a label map.</summary>
    /// <exception cref="InvalidDataException">The image doesn't fit the format. The message completes a sentence about its file.</exception>
    public Pixels ConvertTo(PixelFormat format)
    {
        if (Format == format)
        {
            return this;
        }

        var plane = Width * Height;
        var channels = format.HasColours ? 3 : format.Channels;
        Func<int, double> stored = i => Levels[i];
        Func<int, double> number = (Channels, channels) switch
        {
            _ when Channels == channels => stored,
            (1, 3) => i => Levels[i % plane],
            (3, 1) => i => Mix(stored, i, Red, Green, Blue) / (2 * Half),
            _ => throw new InvalidDataException($"has {CountText.Format(Channels, "channel")} instead of {channels}"),
        };
        if (format.Labels is not null)
        {
            var labels = format.ListLabelValues();
            var isColour = format.HasColours;
            return Create(Size, format, i =>
                FindLabel(labels, isColour ? Mix(number, i, 1 << 16, 1 << 8, 1) : number(i), isColour)
            );
        }

        return Create(Size, format, number);

        double Mix(Func<int, double> read, int i, double red, double green, double blue) =>
            (red * read(i)) + (green * read(plane + i)) + (blue * read((2 * plane) + i));
    }

    /// <summary>Replaces the positions in a label map by the numbers or colours that files have. Returns other images as they are.</summary>
    public Pixels WithLabelValues()
    {
        if (Format.Labels is null)
        {
            return this;
        }

        var labels = Format.ListLabelValues();
        var plane = Width * Height;
        return Format.HasColours
            ? Create(Size, new(3), i => (labels[Levels[i % plane]] >> (16 - (i / plane * 8))) & 0xFF)
            : Create(Size, new(1), i => labels[Levels[i]]);
    }

    /// <summary>Returns a photo in grey (1 channel) or colour (3 channels). It's much faster than <see cref="ConvertTo"/>.</summary>
    public Pixels WithChannels(int channels)
    {
        if (channels == Channels)
        {
            return this;
        }

        var plane = Width * Height;
        var levels = Levels.AsSpan();
        if (Channels == 1)
        {
            return new Pixels(Width, Height, channels, [.. levels, .. levels, .. levels]);
        }

        var grey = new byte[plane];
        for (var i = 0; i < plane; i++)
        {
            grey[i] = (byte)(
                ((Red * levels[i]) + (Green * levels[plane + i]) + (Blue * levels[(2 * plane) + i]) + Half) >> 16
            );
        }

        return new Pixels(Width, Height, channels, grey);
    }

    /// <summary>Returns true unless the image has an unknown label.</summary>
    public bool IsValid() =>
        Format.Labels is not { } labels
        || !Levels.AsSpan().ContainsAnyExceptInRange((byte)0, (byte)(labels.Length - 1));

    private static int FindLabel(int[] labels, double value, bool isColour) =>
        double.IsInteger(value) && Array.IndexOf(labels, (int)value) is >= 0 and var position
            ? position
            : throw new InvalidDataException(
                $"has the value {(isColour ? $"#{(int)value:x6}" : value)}, which isn't one of the labels"
            );

    /// <summary>Returns the offset in bytes of a window's row. Rows are counted through all channels.</summary>
    private int FindRow(Rectangle window, int row) =>
        (((row / window.Height * Height) + window.Y + (row % window.Height)) * Width) + window.X;

    /// <param name="find">Gets a row or column of the result, and the length of that side before and after. Returns the row or column to copy.</param>
    private Pixels Pick(ImageSize size, Func<int, int, int, int> find) => Create(size, Format, i =>
        {
            var y = find(i / size.Width % size.Height, Height, size.Height);
            var x = find(i % size.Width, Width, size.Width);
            return Levels[(((i / size.Pixels * Height) + y) * Width) + x];
        });
}
