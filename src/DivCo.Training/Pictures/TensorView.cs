using DivCo.Protocol;
using DivCo.Training.Data;
using SkiaSharp;

namespace DivCo.Training.Pictures;

/// <summary>The ways to draw a tensor.</summary>
internal enum ViewKind
{
    /// <summary>A single value, as text.</summary>
    Number,

    /// <summary>The area for a string.</summary>
    Text,

    /// <summary>A curve for each channel, such as a waveform.</summary>
    Curves,

    /// <summary>An image, a spectrogram or a slice of a volume.</summary>
    Map,

    /// <summary>A map of whole numbers, each with its own colour.</summary>
    Labels,

    /// <summary>The image of a <see cref="Spectrogram"/>.</summary>
    Sound,
}

/// <summary>The part of a tensor that a picture shows. Its size is limited, whatever the size of the tensor.</summary>
/// <param name="Values">[channels, H, W]. A curve has two rows: the lowest and the highest value in each column of pixels.</param>
internal sealed record TensorView(ViewKind Kind, int Channels, ImageSize Size, float[] Values)
{
    public const int MaxHeight = 256;
    public const int MaxWidth = 512;

    private const int CurveWidth = 320;

    /// <summary>Maps with many channels get a lower height, so that they have about this many values.</summary>
    private const int MostValues = 1 << 20;

    /// <summary>A longer first axis is taken for a depth or for frequencies.</summary>
    private const int MostChannels = 4;

    /// <param name="values">One row of the tensor.</param>
    /// <param name="isImage">True if the tensor is known to be [channels, H, W], with any number of channels.</param>
    public static TensorView Create(TensorField field, float[] values, bool isImage)
    {
        var shape = Array.ConvertAll(field.Shape, side => (int)side);
        if (!isImage)
        {
            shape = Array.FindAll(shape, side => side != 1);
        }

        return shape switch
        {
            _ when values.Length <= 1 => new(ViewKind.Number, 1, new(1, 1), values),
            [_] => CreateCurves(values, channels: 1),
            [<= MostChannels and var channels, var length] when length > 2 * channels => CreateCurves(values, channels),
            _ when field.IsInteger => CreateMap(ViewKind.Labels, values, [1, .. shape]),
            [var first, _, _, ..] when isImage || first <= MostChannels || shape.Length > 3 => CreateMap(
                ViewKind.Map,
                values,
                shape
            ),
            _ => CreateMap(ViewKind.Map, values, [1, .. shape]),
        };
    }

    /// <summary>Returns the pixels, [3, H, W] in [-1, 1]. A number or a string is only a black area.</summary>
    /// <param name="range">The values that become black and white, or the bottom and the top of a curve.</param>
    public float[] Draw(ImageSize size, (float Low, float High) range)
    {
        var width = range.High > range.Low ? (double)range.High - range.Low : 1;
        var scaled = Array.ConvertAll(Values, value => (float)((2 * ((double)value - range.Low) / width) - 1));
        return Kind switch
        {
            ViewKind.Map or ViewKind.Sound => Resample(SampleGrid.ToVisible(scaled, Channels, colours: 3), Size, size),
            ViewKind.Labels => Resample(ColourLabels(), Size, size),
            ViewKind.Curves => DrawCurves(scaled, size),
            ViewKind.Number or ViewKind.Text => [.. Enumerable.Repeat(-1f, 3 * size.Pixels)],
        };
    }

    /// <param name="values">[channels, length].</param>
    public static TensorView CreateCurves(float[] values, int channels)
    {
        var length = values.Length / channels;
        var limits = new float[channels * 2 * CurveWidth];
        for (var channel = 0; channel < channels; channel++)
        {
            for (var x = 0; x < CurveWidth; x++)
            {
                // Neighbouring columns share a value, so the curve has no gaps.
                var first = (int)((long)x * length / CurveWidth);
                var last = (int)Math.Min(length - 1, (x + 1L) * length / CurveWidth);
                var covered = new ArraySegment<float>(values, (channel * length) + first, last - first + 1);
                limits[(2 * channel * CurveWidth) + x] = covered.Min();
                limits[(((2 * channel) + 1) * CurveWidth) + x] = covered.Max();
            }
        }

        return new(ViewKind.Curves, channels, new(2, CurveWidth), limits);
    }

    /// <param name="shape">[channels, ..., H, W]. The view shows the middle of each axis in between.</param>
    private static TensorView CreateMap(ViewKind kind, float[] values, int[] shape)
    {
        var channels = shape[0];
        var whole = new ImageSize(shape[^2], shape[^1]);
        var middle = shape[1..^2].Aggregate(0, (slice, side) => (slice * side) + (side / 2));
        var fitting = (int)Math.Clamp(Math.Sqrt((double)MostValues / channels), 1, MaxHeight);
        var height = Math.Min(whole.Height, fitting);
        if (channels == 3)
        {
            // A wide photo keeps its proportions. A long spectrogram is squeezed instead.
            height = (int)Math.Clamp((long)MaxWidth * whole.Height / whole.Width, 1, height);
        }

        var size = new ImageSize(height, (int)Math.Clamp((long)whole.Width * height / whole.Height, 1, MaxWidth));
        List<float> shown = [];
        for (var channel = 0; channel < channels; channel++)
        {
            var plane = values.AsSpan((values.Length / channels * channel) + (middle * whole.Pixels), whole.Pixels);
            shown.AddRange(kind == ViewKind.Map ? AreaResize.Apply(plane, whole, size) : Resample(plane, whole, size));
        }

        return new(kind, channels, size, [.. shown]);
    }

    /// <summary>Resizes planes by repeating or dropping pixels.</summary>
    private static float[] Resample(ReadOnlySpan<float> planes, ImageSize from, ImageSize to)
    {
        var resized = new float[planes.Length / from.Pixels * to.Pixels];
        var columns = Enumerable.Range(0, to.Width).Select(x => (int)((long)x * from.Width / to.Width)).ToArray();
        for (var row = 0; row < resized.Length / to.Width; row++)
        {
            var y = (int)((long)(row % to.Height) * from.Height / to.Height);
            var source = planes[((row / to.Height * from.Pixels) + (y * from.Width))..];
            for (var x = 0; x < columns.Length; x++)
            {
                resized[(row * columns.Length) + x] = source[columns[x]];
            }
        }

        return resized;
    }

    private float[] ColourLabels()
    {
        var colours = Array.ConvertAll(Values, label => label == 0 ? SKColors.Black : SampleGrid.ChooseHue((int)label));
        var levels = colours
            .Select(colour => colour.Red)
            .Concat(colours.Select(colour => colour.Green))
            .Concat(colours.Select(colour => colour.Blue));
        return [.. levels.Select(level => (level / 127.5f) - 1)];
    }

    private float[] DrawCurves(float[] scaled, ImageSize size)
    {
        var limits = Resample(scaled, Size, new(2, size.Width));
        var lane = size.Height / Channels;
        var grey = Enumerable.Repeat(-1f, size.Pixels).ToArray();
        for (var channel = 0; channel < Channels; channel++)
        {
            for (var x = 0; x < size.Width; x++)
            {
                var low = limits[(2 * channel * size.Width) + x];
                var high = limits[(((2 * channel) + 1) * size.Width) + x];
                for (var y = FindY(high); y <= FindY(low) && !float.IsNaN(low); y++)
                {
                    grey[(((channel * lane) + y) * size.Width) + x] = 1;
                }
            }
        }

        return SampleGrid.ToVisible(grey, channels: 1, colours: 3);

        int FindY(float value) => (int)Math.Round((1 - Math.Clamp(value, -1, 1)) / 2 * (lane - 1));
    }
}
