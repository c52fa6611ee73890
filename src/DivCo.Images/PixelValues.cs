using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace DivCo.Images;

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
