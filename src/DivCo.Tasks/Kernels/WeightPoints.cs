using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics.X86;

namespace DivCo.Tasks.Kernels;

/// <summary>Moves any piece of the weights between their <see cref="WeightMatrices.Taps"/> and a matrix for each point.</summary>
internal sealed unsafe class WeightPoints(Planes matrices, Transform transform, int threads, Workspace workspace)
{
    /// <summary>Number of values of each matrix that are transformed together, so that they stay in the first cache between the two passes.</summary>
    private const int PassValues = 256;

    private readonly Planes _buffers = workspace.Take(threads * transform.Pixels * transform.Points, 1, PassValues);

    /// <summary>Lifts a piece of the matrices with at most <see cref="PassValues"/> columns.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void Lift(Part rows, Part columns, Planes points, int thread)
    {
        var width = Part.RoundUp(columns.Count, Workspace.Line);
        var buffer = SelectBuffer(thread, width);
        var (taps, side) = (transform.Pixels, transform.Points);
        for (var done = 0; done < rows.Count; done += PassValues / width)
        {
            var count = Math.Min(PassValues / width, rows.Count - done);
            var source = matrices.From(rows.Start + done, columns.Start);
            Prefetch(source.From(2 * count, 0), count, width);
            for (var tap = 0; tap < taps; tap++)
            {
                transform.Lift(source.Pick(tap, every: taps), buffer.Pick(tap, every: taps), count, width);
            }

            for (var point = 0; point < side; point++)
            {
                transform.Lift(buffer.Pick(point * taps), points.Pick(point * side).From(done, 0), count, width);
            }
        }
    }

    /// <summary>Does the transpose of <see cref="Lift"/>.</summary>
    /// <param name="adds">True to add to the matrices.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void Lower(Planes points, Part rows, Part columns, bool adds, int thread)
    {
        var width = Part.RoundUp(columns.Count, Workspace.Line);
        var buffer = SelectBuffer(thread, width);
        var (taps, side) = (transform.Pixels, transform.Points);
        for (var done = 0; done < rows.Count; done += PassValues / width)
        {
            var count = Math.Min(PassValues / width, rows.Count - done);
            var target = matrices.From(rows.Start + done, columns.Start);
            Prefetch(target.From(count, 0), count, width);
            for (var point = 0; point < side; point++)
            {
                var source = points.Pick(point * side).From(done, 0);
                transform.Lower(source, buffer.Pick(point * taps), count, width, adds: false);
            }

            for (var tap = 0; tap < taps; tap++)
            {
                transform.Lower(buffer.Pick(tap, every: taps), target.Pick(tap, every: taps), count, width, adds);
            }
        }
    }

    /// <summary>Fetches the taps of a later pass, whose short rows the processor doesn't foresee.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void Prefetch(Planes taps, int rows, int width)
    {
        var planes = transform.Pixels * transform.Pixels;
        for (var plane = 0; plane < planes; plane++)
        {
            for (var row = 0; row < rows; row++)
            {
                for (var column = 0; column < width; column += Workspace.Line)
                {
                    Sse.Prefetch1(taps.Pick(plane).From(row, column).Start);
                }
            }
        }
    }

    private Planes SelectBuffer(int thread, int width) =>
        new(_buffers.Pick(thread * transform.Pixels * transform.Points).Start, _buffers.Plane, width);
}
