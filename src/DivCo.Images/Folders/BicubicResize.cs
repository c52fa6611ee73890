using System.Buffers;
using System.Drawing;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using DivCo.Formats;

namespace DivCo.Images.Folders;

/// <summary>
/// Image resizing by cubic convolution (Keys 1981, a = -0.5). When an image shrinks, the kernel is widened to prevent aliasing. The image is resized
/// horizontally, rounded to 8 bits, and then resized vertically. Pillow, the Python imaging library, does the same, and published GANs were trained
/// on images resized by Pillow. The weights are integers (fixed point with 22 fractional bits), so every machine gets the same bits.
/// </summary>
internal static class BicubicResize
{
    private const int Precision = 22;
    private const int Half = 1 << (Precision - 1);
    private const double Radius = 2;

    /// <summary>Resizes all channels of an image that isn't a label map.</summary>
    /// <param name="window">The part of the image to resize. Null for all of it.</param>
    public static Pixels Apply(Pixels image, ImageSize size, Rectangle? window = null)
    {
        var part = window ?? new Rectangle(0, 0, image.Width, image.Height);
        if (part.Size == new Size(size.Width, size.Height))
        {
            return image.Window(part);
        }

        var across = Kernel(part.Width, size.Width);
        var down = Kernel(part.Height, size.Height);

        var narrow = ArrayPool<byte>.Shared.Rent((part.Height * size.Width) + Vector<byte>.Count);
        var resized = new byte[image.Channels * size.Pixels];
        for (var channel = 0; channel < image.Channels; channel++)
        {
            var corner = image.Levels.AsSpan((((channel * image.Height) + part.Y) * image.Width) + part.X);
            ResizeRows(corner, image.Width, part.Size, across, narrow);
            for (var y = 0; y < size.Height; y++)
            {
                BlendRows(
                    narrow.AsSpan(down[y].First * size.Width),
                    down[y].Weights,
                    resized.AsSpan(((channel * size.Height) + y) * size.Width, size.Width)
                );
            }
        }

        ArrayPool<byte>.Shared.Return(narrow);
        return new Pixels(size.Width, size.Height, image.Format, resized);
    }

    /// <summary>Resizes several rows at a time, each in one lane of the vectors.</summary>
    /// <param name="stride">Distance between the starts of two rows.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void ResizeRows(
        ReadOnlySpan<byte> rows,
        int stride,
        Size extent,
        (int First, int[] Weights)[] kernel,
        Span<byte> result
    )
    {
        Span<Vector<int>> columns = new Vector<int>[extent.Width];
        Span<Vector<uint>> resized = new Vector<uint>[kernel.Length];
        var given = MemoryMarshal.Cast<Vector<int>, int>(columns);
        var levels = MemoryMarshal.Cast<Vector<uint>, uint>(resized);
        for (var top = 0; top < extent.Height; top += Vector<int>.Count)
        {
            var lanes = Math.Min(Vector<int>.Count, extent.Height - top);
            for (var lane = 0; lane < lanes; lane++)
            {
                var row = rows.Slice((top + lane) * stride, extent.Width);
                for (var x = 0; x < row.Length; x++)
                {
                    given[(x * Vector<int>.Count) + lane] = row[x];
                }
            }

            for (var x = 0; x < kernel.Length; x++)
            {
                var sum = new Vector<int>(Half);
                var weights = kernel[x].Weights;
                var taps = columns.Slice(kernel[x].First, weights.Length);
                for (var j = 0; j < weights.Length; j++)
                {
                    sum += taps[j] * weights[j];
                }

                resized[x] = ToLevels(sum);
            }

            for (var lane = 0; lane < lanes; lane++)
            {
                var row = result.Slice((top + lane) * kernel.Length, kernel.Length);
                for (var x = 0; x < row.Length; x++)
                {
                    row[x] = (byte)levels[(x * Vector<int>.Count) + lane];
                }
            }
        }
    }

    /// <summary>Computes a row as the weighted sum of the first rows of <paramref name="rows"/>, which must be followed by a vector of padding.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void BlendRows(ReadOnlySpan<byte> rows, int[] weights, Span<byte> result)
    {
        Span<byte> levels = stackalloc byte[Vector<byte>.Count];
        for (var x = 0; x < result.Length; x += levels.Length)
        {
            Vector<int> a = new(Half),
                b = a,
                c = a,
                d = a;
            for (var y = 0; y < weights.Length; y++)
            {
                Vector.Widen(new Vector<byte>(rows[((y * result.Length) + x)..]), out var low, out var high);
                var weight = new Vector<int>(weights[y]);
                a += Vector.AsVectorInt32(Vector.WidenLower(low)) * weight;
                b += Vector.AsVectorInt32(Vector.WidenUpper(low)) * weight;
                c += Vector.AsVectorInt32(Vector.WidenLower(high)) * weight;
                d += Vector.AsVectorInt32(Vector.WidenUpper(high)) * weight;
            }

            Vector
                .Narrow(Vector.Narrow(ToLevels(a), ToLevels(b)), Vector.Narrow(ToLevels(c), ToLevels(d)))
                .CopyTo(levels);
            levels[..Math.Min(levels.Length, result.Length - x)].CopyTo(result[x..]);
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector<uint> ToLevels(Vector<int> sums) =>
        Vector.AsVectorUInt32(Vector.Clamp(sums >> Precision, Vector<int>.Zero, new Vector<int>(255)));

    /// <summary>
    /// Returns the source pixels that contribute to each pixel of the result: the position of the first one, and the weights of all of them in order.
    /// The weights sum to one.
    /// </summary>
    private static (int First, int[] Weights)[] Kernel(int source, int result)
    {
        var scale = (double)source / result;
        var stretch = Math.Max(scale, 1);
        var support = Radius * stretch;
        var kernel = new (int, int[])[result];
        for (var i = 0; i < result; i++)
        {
            var centre = (i + 0.5) * scale;
            var first = Math.Max((int)(centre - support + 0.5), 0);
            var end = Math.Min((int)(centre + support + 0.5), source);
            var weights = new double[end - first];
            for (var j = 0; j < weights.Length; j++)
            {
                weights[j] = Cubic((j + first - centre + 0.5) / stretch);
            }

            var sum = weights.Sum();
            kernel[i] = (first, Array.ConvertAll(weights, weight => ToFixed(weight / sum)));
        }

        return kernel;
    }

    private static int ToFixed(double weight) => (int)((weight * (1 << Precision)) + (weight < 0 ? -0.5 : 0.5));

    private static double Cubic(double x) =>
        Math.Abs(x) switch
        {
            < 1 and var d => ((1.5 * d - 2.5) * d * d) + 1,
            < 2 and var d => ((((-0.5 * d) + 2.5) * d - 4) * d) + 2,
            _ => 0,
        };
}
