using System.Runtime.CompilerServices;
using static System.Runtime.CompilerServices.MethodImplOptions;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// The transforms of images, maps and weights that turn a convolution along one axis into products of points. ARCHITECTURE.md has their matrices.
/// </summary>
internal sealed record Winograd<T>(Transform Images, Transform Maps, Transform Weights)
    where T : unmanaged, ILanes<T>
{
    private static readonly Winograd<T>?[] _byTaps =
    [
        null,
        new(new Transform<T, ImagesOfTwo>(), new Transform<T, MapsOfTwo>(), new Transform<T, WeightsOfTwo>()),
        new(new Transform<T, ImagesOfThree>(), new Transform<T, MapsOfThree>(), new Transform<T, WeightsOfThree>()),
    ];

    /// <param name="taps">1 for a direct convolution, 2 for F(4, 2), or 3 for F(4, 3).</param>
    /// <returns>Null for a direct convolution, which transforms nothing.</returns>
    public static Winograd<T>? For(int taps) => _byTaps[taps - 1];

    // F(4, 2) has the points 0, 1, -1, 2 and infinity.
    private struct ImagesOfTwo : IFormula<T>
    {
        public static int Pixels => 5;

        public static int Points => 5;

        [MethodImpl(AggressiveInlining)]
        public static void Lift(Column<T> pixels, Column<T> points)
        {
            var (a, b, c, d, e) = (pixels[0], pixels[1], pixels[2], pixels[3], pixels[4]);
            var odd = d - b;
            points[0] = (2 * (a - c)) + odd;
            points[1] = odd - (b + c);
            points[2] = odd + (3 * (b - c));
            points[3] = odd;
            points[4] = e - c - (2 * odd);
        }

        [MethodImpl(AggressiveInlining)]
        public static void Lower(Column<T> points, Column<T> pixels)
        {
            var (a, b, c, d, e) = (points[0], points[1], points[2], points[3], points[4]);
            var odd = a + b + (c + d) - (2 * e);
            var twice = 2 * a;
            var thrice = 3 * c;
            pixels[0] = twice;
            pixels[1] = thrice - b - odd;
            pixels[2] = -1 * (twice + b + (thrice + e));
            pixels[3] = odd;
            pixels[4] = e;
        }
    }

    private struct MapsOfTwo : IFormula<T>
    {
        public static int Pixels => 4;

        public static int Points => 5;

        [MethodImpl(AggressiveInlining)]
        public static void Lift(Column<T> pixels, Column<T> points)
        {
            var (a, b, c, d) = (pixels[0], pixels[1], pixels[2], pixels[3]);
            var even = a + c;
            var odd = b + d;
            points[0] = a;
            points[1] = even + odd;
            points[2] = even - odd;
            points[3] = a + (2 * b) + ((4 * c) + (8 * d));
            points[4] = d;
        }

        [MethodImpl(AggressiveInlining)]
        public static void Lower(Column<T> points, Column<T> pixels)
        {
            var (a, b, c, d, e) = (points[0], points[1], points[2], points[3], points[4]);
            var even = b + c;
            var odd = b - c;
            pixels[0] = a + even + d;
            pixels[1] = odd + (2 * d);
            pixels[2] = even + (4 * d);
            pixels[3] = odd + (8 * d) + e;
        }
    }

    private struct WeightsOfTwo : IFormula<T>
    {
        public static int Pixels => 2;

        public static int Points => 5;

        [MethodImpl(AggressiveInlining)]
        public static void Lift(Column<T> pixels, Column<T> points)
        {
            var (a, b) = (pixels[0], pixels[1]);
            points[0] = 0.5f * a;
            points[1] = -0.5f * (a + b);
            points[2] = 1f / 6 * (b - a);
            points[3] = 1f / 6 * (a + (2 * b));
            points[4] = b;
        }

        [MethodImpl(AggressiveInlining)]
        public static void Lower(Column<T> points, Column<T> pixels)
        {
            var (a, b, c, d, e) = (points[0], points[1], points[2], points[3], points[4]);
            pixels[0] = (0.5f * (a - b)) + (1f / 6 * (d - c));
            pixels[1] = e - (0.5f * b) + (1f / 6 * (c + (2 * d)));
        }
    }

    // F(4, 3) has the points 0, 1, -1, 2, -2 and infinity (Lavin and Gray, CVPR 2016).
    private struct ImagesOfThree : IFormula<T>
    {
        public static int Pixels => 6;

        public static int Points => 6;

        [MethodImpl(AggressiveInlining)]
        public static void Lift(Column<T> pixels, Column<T> points)
        {
            var (a, b, c, d, e, f) = (pixels[0], pixels[1], pixels[2], pixels[3], pixels[4], pixels[5]);
            var evenAtOne = e - (4 * c);
            var oddAtOne = d - (4 * b);
            var evenAtTwo = e - c;
            var oddAtTwo = 2 * (d - b);
            points[0] = (4 * (a - c)) + evenAtTwo;
            points[1] = evenAtOne + oddAtOne;
            points[2] = evenAtOne - oddAtOne;
            points[3] = evenAtTwo + oddAtTwo;
            points[4] = evenAtTwo - oddAtTwo;
            points[5] = f - d - (2 * oddAtTwo);
        }

        [MethodImpl(AggressiveInlining)]
        public static void Lower(Column<T> points, Column<T> pixels)
        {
            var (a, b, c, d, e, f) = (points[0], points[1], points[2], points[3], points[4], points[5]);
            var evenAtOne = b + c;
            var oddAtOne = b - c;
            var evenAtTwo = d + e + a;
            var oddAtTwo = (2 * (d - e)) - (4 * f);
            pixels[0] = 4 * a;
            pixels[1] = (-4 * oddAtOne) - oddAtTwo;
            pixels[2] = (-4 * (evenAtOne + a)) - evenAtTwo;
            pixels[3] = oddAtOne + oddAtTwo - f;
            pixels[4] = evenAtOne + evenAtTwo;
            pixels[5] = f;
        }
    }

    private struct MapsOfThree : IFormula<T>
    {
        public static int Pixels => 4;

        public static int Points => 6;

        [MethodImpl(AggressiveInlining)]
        public static void Lift(Column<T> pixels, Column<T> points)
        {
            var (a, b, c, d) = (pixels[0], pixels[1], pixels[2], pixels[3]);
            var evenAtOne = a + c;
            var oddAtOne = b + d;
            var evenAtTwo = a + (4 * c);
            var oddAtTwo = (2 * b) + (8 * d);
            points[0] = a;
            points[1] = evenAtOne + oddAtOne;
            points[2] = evenAtOne - oddAtOne;
            points[3] = evenAtTwo + oddAtTwo;
            points[4] = evenAtTwo - oddAtTwo;
            points[5] = d;
        }

        [MethodImpl(AggressiveInlining)]
        public static void Lower(Column<T> points, Column<T> pixels)
        {
            var (a, b, c, d, e, f) = (points[0], points[1], points[2], points[3], points[4], points[5]);
            var evenAtOne = b + c;
            var oddAtOne = b - c;
            var evenAtTwo = d + e;
            var oddAtTwo = d - e;
            pixels[0] = a + evenAtOne + evenAtTwo;
            pixels[1] = oddAtOne + (2 * oddAtTwo);
            pixels[2] = evenAtOne + (4 * evenAtTwo);
            pixels[3] = oddAtOne + (8 * oddAtTwo) + f;
        }
    }

    private struct WeightsOfThree : IFormula<T>
    {
        public static int Pixels => 3;

        public static int Points => 6;

        [MethodImpl(AggressiveInlining)]
        public static void Lift(Column<T> pixels, Column<T> points)
        {
            var (a, b, c) = (pixels[0], pixels[1], pixels[2]);
            var evenAtOne = -1f / 6 * (a + c);
            var oddAtOne = -1f / 6 * b;
            var evenAtTwo = 1f / 24 * (a + (4 * c));
            var oddAtTwo = 1f / 12 * b;
            points[0] = 0.25f * a;
            points[1] = evenAtOne + oddAtOne;
            points[2] = evenAtOne - oddAtOne;
            points[3] = evenAtTwo + oddAtTwo;
            points[4] = evenAtTwo - oddAtTwo;
            points[5] = c;
        }

        [MethodImpl(AggressiveInlining)]
        public static void Lower(Column<T> points, Column<T> pixels)
        {
            var (a, b, c, d, e, f) = (points[0], points[1], points[2], points[3], points[4], points[5]);
            var evenAtOne = -1f / 6 * (b + c);
            var evenAtTwo = 1f / 24 * (d + e);
            pixels[0] = (0.25f * a) + evenAtOne + evenAtTwo;
            pixels[1] = (1f / 6 * (c - b)) + (1f / 12 * (d - e));
            pixels[2] = evenAtOne + (4 * evenAtTwo) + f;
        }
    }
}
