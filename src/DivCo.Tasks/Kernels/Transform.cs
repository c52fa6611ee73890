using System.Runtime.CompilerServices;
using static System.Runtime.CompilerServices.MethodImplOptions;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// A small matrix that takes a few planes of pixels to a few planes of points, value by value. It <i>lifts</i> pixels, and its transpose
/// <i>lowers</i> points.
/// </summary>
internal abstract class Transform
{
    /// <summary>Stands for all planes of pixels in the argument <c>present</c>.</summary>
    public const int AllPresent = -1;

    public abstract int Pixels { get; }

    public abstract int Points { get; }

    /// <param name="points">Gets whole vectors, so each row needs room for the rest of its last one.</param>
    /// <param name="present">A bit for each plane of pixels. Those without one count as 0, and aren't read.</param>
    public abstract void Lift(in Planes pixels, in Planes points, int rows, int columns, int present = AllPresent);

    /// <param name="adds">True to add to the pixels, row by row. Then their rows may overlap.</param>
    /// <param name="present">A bit for each plane of pixels. Those without one aren't touched.</param>
    public abstract void Lower(
        in Planes points,
        in Planes pixels,
        int rows,
        int columns,
        bool adds,
        int present = AllPresent
    );
}

/// <summary>The matrix of a <see cref="Transform"/>, as formulas for one vector of each plane.</summary>
internal interface IFormula<T>
    where T : unmanaged, ILanes<T>
{
    static abstract int Pixels { get; }

    static abstract int Points { get; }

    static abstract void Lift(Column<T> pixels, Column<T> points);

    static abstract void Lower(Column<T> points, Column<T> pixels);
}

/// <summary>One vector in each of several planes.</summary>
/// <param name="lanes">Number of lanes that lie within the row.</param>
[method: MethodImpl(AggressiveInlining)]
internal readonly unsafe struct Column<T>(float* start, nint plane, int lanes, int present, bool adds)
    where T : unmanaged, ILanes<T>
{
    public T this[int index]
    {
        [MethodImpl(AggressiveInlining)]
        get => (present & (1 << index)) == 0 ? default : T.Load(start + (index * plane), lanes);
        [MethodImpl(AggressiveInlining)]
        set
        {
            if ((present & (1 << index)) != 0)
            {
                var address = start + (index * plane);
                (adds ? T.Load(address, lanes) + value : value).Store(address, lanes);
            }
        }
    }
}

internal sealed unsafe class Transform<T, TFormula> : Transform
    where T : unmanaged, ILanes<T>
    where TFormula : struct, IFormula<T>
{
    public override int Pixels => TFormula.Pixels;

    public override int Points => TFormula.Points;

    [MethodImpl(AggressiveOptimization)]
    public override void Lift(in Planes pixels, in Planes points, int rows, int columns, int present = AllPresent)
    {
        var pixelPlane = pixels.Plane;
        var pointPlane = points.Plane;
        for (var row = 0; row < rows; row++)
        {
            var from = pixels.From(row, 0).Start;
            var to = points.From(row, 0).Start;
            var left = columns;
            for (; left >= T.Count; left -= T.Count, from += T.Count, to += T.Count)
            {
                TFormula.Lift(
                    new(from, pixelPlane, T.Count, present, false),
                    new(to, pointPlane, T.Count, AllPresent, false)
                );
            }

            if (left > 0)
            {
                TFormula.Lift(
                    new(from, pixelPlane, left, present, false),
                    new(to, pointPlane, T.Count, AllPresent, false)
                );
            }
        }
    }

    [MethodImpl(AggressiveOptimization)]
    public override void Lower(
        in Planes points,
        in Planes pixels,
        int rows,
        int columns,
        bool adds,
        int present = AllPresent
    )
    {
        var pixelPlane = pixels.Plane;
        var pointPlane = points.Plane;
        for (var row = 0; row < rows; row++)
        {
            var from = points.From(row, 0).Start;
            var to = pixels.From(row, 0).Start;
            var left = columns;
            for (; left >= T.Count; left -= T.Count, from += T.Count, to += T.Count)
            {
                TFormula.Lower(
                    new(from, pointPlane, T.Count, AllPresent, false),
                    new(to, pixelPlane, T.Count, present, adds)
                );
            }

            if (left > 0)
            {
                TFormula.Lower(
                    new(from, pointPlane, left, AllPresent, false),
                    new(to, pixelPlane, left, present, adds)
                );
            }
        }
    }
}
