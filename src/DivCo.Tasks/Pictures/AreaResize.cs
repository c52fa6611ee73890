using System.Runtime.CompilerServices;
using DivCo.Formats;

namespace DivCo.Tasks.Pictures;

/// <summary>Resizes images by averaging, like PyTorch's <c>adaptive_avg_pool2d</c>.</summary>
internal static class AreaResize
{
    /// <param name="planes">The channels of one or several images, each of size <paramref name="from"/>.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)] // precompiled code can't inline the properties of the sizes
    public static float[] Apply(ReadOnlySpan<float> planes, ImageSize from, ImageSize to)
    {
        if (from == to)
        {
            return planes.ToArray();
        }

        var resized = new float[planes.Length / from.Pixels * to.Pixels];
        for (var i = 0; i < resized.Length; i++)
        {
            var plane = planes[(i / to.Pixels * from.Pixels)..];
            var (top, bottom) = Cover(i % to.Pixels / to.Width, from.Height, to.Height);
            var (left, right) = Cover(i % to.Width, from.Width, to.Width);
            var sum = 0.0;
            for (var y = top; y < bottom; y++)
            {
                foreach (var value in plane.Slice((y * from.Width) + left, right - left))
                {
                    sum += value;
                }
            }

            resized[i] = (float)(sum / ((bottom - top) * (right - left)));
        }

        return resized;
    }

    private static (int Start, int End) Cover(int pixel, int from, int to) =>
        (pixel * from / to, (((pixel + 1) * from) + to - 1) / to);
}
