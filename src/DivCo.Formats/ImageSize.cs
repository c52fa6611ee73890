using Google.Protobuf.WellKnownTypes;

namespace DivCo.Formats;

/// <summary>Height and width of an image in pixels. A spec has it as a number for a square, or as <c>[height, width]</c>.</summary>
public readonly record struct ImageSize(int Height, int Width)
{
    public int Pixels => Height * Width;

    public int Shorter => Math.Min(Height, Width);

    public int Longer => Math.Max(Height, Width);

    /// <summary>The size as a sweep file has it: <c>32</c> or <c>[360, 640]</c>.</summary>
    public string Setting => Height == Width ? $"{Height}" : $"[{Height}, {Width}]";

    public static implicit operator ImageSize(int side) => new(side, side);

    /// <summary>Converts the value of a spec's field. Returns 0 x 0 if the value is missing, or isn't one or two positive whole numbers.</summary>
    public static ImageSize Of(Value? value)
    {
        var size = value?.ListValue?.Values is [var height, var width]
            ? new ImageSize(Side(height), Side(width))
            : Side(value);
        return size.Shorter > 0 ? size : default;

        static int Side(Value? side) =>
            side?.NumberValue is > 0 and <= short.MaxValue && double.IsInteger(side.NumberValue)
                ? (int)side.NumberValue
                : 0;
    }

    public Value ToValue() =>
        Height == Width ? Value.ForNumber(Height) : Value.ForList(Value.ForNumber(Height), Value.ForNumber(Width));

    /// <summary>Returns the shape of an image's tensor, [channels, height, width].</summary>
    public long[] Shape(long channels) => [channels, Height, Width];

    /// <summary>Returns the size after halving it several times. Odd sides are rounded down, as by a convolution with stride 2.</summary>
    public ImageSize Halve(int times) => new(Height >> times, Width >> times);

    /// <summary>Returns true if neither side is shorter than that of the other size.</summary>
    public bool Covers(ImageSize other) => Height >= other.Height && Width >= other.Width;

    public override string ToString() => $"{Height} x {Width}";
}
