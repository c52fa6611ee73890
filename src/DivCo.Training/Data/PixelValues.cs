using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace DivCo.Training.Data;

/// <summary>Conversion of pixel levels, 0 to 255, to image values in [-1, 1].</summary>
internal static class PixelValues
{
    private const float Middle = 127.5f;

    /// <summary>Computes level / 127.5 - 1, correctly rounded: only the division rounds. So 0 becomes -1, and 255 becomes +1.</summary>
    /// <param name="levels">Values from 0 to 255.</param>
    /// <param name="values">Receives values in [-1, 1].</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static void Scale(ReadOnlySpan<byte> levels, Span<float> values)
    {
        var narrow = MemoryMarshal.Cast<byte, Vector<byte>>(levels);
        var wide = MemoryMarshal.Cast<float, Vector<float>>(values);
        for (var i = 0; i < narrow.Length; i++)
        {
            Vector.Widen(narrow[i], out var low, out var high);
            wide[4 * i] = Scale(Vector.WidenLower(low));
            wide[(4 * i) + 1] = Scale(Vector.WidenUpper(low));
            wide[(4 * i) + 2] = Scale(Vector.WidenLower(high));
            wide[(4 * i) + 3] = Scale(Vector.WidenUpper(high));
        }

        for (var i = narrow.Length * Vector<byte>.Count; i < levels.Length; i++)
        {
            values[i] = (levels[i] - Middle) / Middle;
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<float> Scale(Vector<uint> levels) =>
        (Vector.ConvertToSingle(Vector.AsVectorInt32(levels)) - new Vector<float>(Middle)) / Middle;
}

/// <summary>A decoded image.</summary>
/// <param name="Levels">[channels, height, width], values from 0 to 255.</param>
internal sealed record Pixels(int Width, int Height, int Channels, byte[] Levels)
{
    // Luma weights of ITU-R BT.601 with 16 fractional bits. They sum to one, so grey pixels keep their level.
    private const int Red = 19_595,
        Green = 38_470,
        Blue = 7_471,
        Half = 1 << 15;

    /// <summary>True if the file has transparent pixels, which were blended with white.</summary>
    public bool OnWhite { get; init; }

    /// <summary>True if the file has several frames. Only the first one was decoded.</summary>
    public bool IsAnimated { get; init; }

    /// <summary>Cuts out the rectangle whose upper left corner is at (<paramref name="left"/>, <paramref name="top"/>).</summary>
    public Pixels Window(int left, int top, int width, int height)
    {
        if (width == Width && height == Height)
        {
            return this;
        }

        var part = new byte[Channels * height * width];
        for (var row = 0; row < Channels * height; row++)
        {
            Levels
                .AsSpan((((row / height * Height) + top + (row % height)) * Width) + left, width)
                .CopyTo(part.AsSpan(row * width));
        }

        return new Pixels(width, height, Channels, part);
    }

    /// <summary>Cuts out the largest possible square from the middle of the image.</summary>
    public Pixels MiddleSquare()
    {
        var side = Math.Min(Width, Height);
        return Window((Width - side) / 2, (Height - side) / 2, side, side);
    }

    /// <summary>Returns the image in grey (1 channel) or colour (3 channels).</summary>
    public Pixels WithChannels(int channels)
    {
        if (channels == Channels)
        {
            return this;
        }

        var plane = Width * Height;
        if (Channels == 1)
        {
            var only = Levels.AsSpan(0, plane);
            return new Pixels(Width, Height, channels, [.. only, .. only, .. only]);
        }

        var grey = new byte[plane];
        for (var i = 0; i < plane; i++)
        {
            grey[i] = (byte)(
                ((Red * Levels[i]) + (Green * Levels[plane + i]) + (Blue * Levels[(2 * plane) + i]) + Half) >> 16
            );
        }

        return new Pixels(Width, Height, channels, grey);
    }
}
