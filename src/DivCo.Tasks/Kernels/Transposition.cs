using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;
using static System.Runtime.CompilerServices.MethodImplOptions;

namespace DivCo.Tasks.Kernels;

/// <summary>Copies between a matrix and its columns, each of which lies at its own place with adjacent values.</summary>
internal static unsafe class Transposition
{
    private const int Side = 8;

    private interface IRows
    {
        float* this[int row] { get; }
    }

    /// <param name="matrix">The first plane is the matrix.</param>
    /// <param name="places">The distance of each column from <paramref name="columns"/>.</param>
    /// <param name="toColumns">True to write the columns, and false to write the matrix.</param>
    [MethodImpl(AggressiveOptimization)]
    public static void Copy(Planes matrix, int rows, float* columns, ReadOnlySpan<nint> places, bool toColumns)
    {
        if (rows < Side || places.Length < Side)
        {
            CopySingly(matrix, rows, columns, places, toColumns);
            return;
        }

        // Weights usually come from the main memory. Short rows follow each other there, and long ones are separate streams.
        var ahead = matrix.Row < 4 * Workspace.Line ? 64 * Workspace.Line : 8 * Workspace.Line;
        fixed (nint* allPlaces = places)
        {
            // Two squares fill a cache line of each column. The last square of each side overlaps the one before it.
            for (var top = 0; top < rows; top += 2 * Side)
            {
                for (var left = 0; left < places.Length; left += Side)
                {
                    var column = Math.Min(left, places.Length - Side);
                    for (var half = top; half < Math.Min(rows, top + (2 * Side)); half += Side)
                    {
                        var row = Math.Min(half, rows - Side);
                        var spaced = new Spaced(matrix.From(row, column).Start, matrix.Row);
                        CopySquare(spaced, new Listed(columns + row, allPlaces + column), ahead, toColumns);
                    }
                }
            }
        }
    }

    [MethodImpl(AggressiveInlining)]
    private static void CopySquare(Spaced matrix, Listed columns, nint ahead, bool toColumns)
    {
        for (var row = 0; row < Side; row += 2)
        {
            Sse.Prefetch0(matrix[row] + ahead);
            Sse.Prefetch0(matrix[row + 1] + ahead);
        }

        if (toColumns)
        {
            TransposeHalf(matrix, columns, 0);
            TransposeHalf(matrix, columns, Side / 2);
        }
        else
        {
            TransposeHalf(columns, matrix, 0);
            TransposeHalf(columns, matrix, Side / 2);
        }
    }

    [MethodImpl(AggressiveOptimization)]
    private static void CopySingly(Planes matrix, int rows, float* columns, ReadOnlySpan<nint> places, bool toColumns)
    {
        for (var column = 0; column < places.Length; column++)
        {
            var ofMatrix = matrix.Start + column;
            var ofColumn = columns + places[column];
            for (var row = 0; row < rows; row++, ofMatrix += matrix.Row, ofColumn++)
            {
                if (toColumns)
                {
                    *ofColumn = *ofMatrix;
                }
                else
                {
                    *ofMatrix = *ofColumn;
                }
            }
        }
    }

    /// <summary>Writes four columns of a square as rows. Each half of a register transposes four rows.</summary>
    [MethodImpl(AggressiveInlining)]
    private static void TransposeHalf<TFrom, TTo>(TFrom from, TTo to, int column)
        where TFrom : struct, IRows
        where TTo : struct, IRows
    {
        var first = Join(from[0] + column, from[4] + column);
        var second = Join(from[1] + column, from[5] + column);
        var third = Join(from[2] + column, from[6] + column);
        var fourth = Join(from[3] + column, from[7] + column);
        var evenLow = Avx.UnpackLow(first, third);
        var oddLow = Avx.UnpackLow(second, fourth);
        var evenHigh = Avx.UnpackHigh(first, third);
        var oddHigh = Avx.UnpackHigh(second, fourth);
        Avx.Store(to[column], Avx.UnpackLow(evenLow, oddLow));
        Avx.Store(to[column + 1], Avx.UnpackHigh(evenLow, oddLow));
        Avx.Store(to[column + 2], Avx.UnpackLow(evenHigh, oddHigh));
        Avx.Store(to[column + 3], Avx.UnpackHigh(evenHigh, oddHigh));
    }

    [MethodImpl(AggressiveInlining)]
    private static Vector256<float> Join(float* lower, float* upper) =>
        Vector256.Create(Sse.LoadVector128(lower), Sse.LoadVector128(upper));

    private readonly struct Spaced(float* start, nint step) : IRows
    {
        public float* this[int row] => start + (row * step);
    }

    private readonly struct Listed(float* start, nint* places) : IRows
    {
        public float* this[int row] => start + places[row];
    }
}
