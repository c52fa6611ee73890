using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// The matrix product AᵀB: the inner products of all columns of A with all columns of B. Math.NET's managed product has no vector instructions, and
/// is too slow for 2,048 features.
/// </summary>
/// <remarks>Each sum runs from its first term to its last with fused operations. So the bits are the same on every machine. Thread-safe.</remarks>
internal sealed class ColumnProducts
{
    /// <summary>Number of columns of A whose products are computed together: two vectors.</summary>
    private const int PanelWidth = 8;

    /// <summary>Number of columns of B whose products are computed together.</summary>
    private const int TileWidth = 4;

    /// <summary>Number of columns of B that stay in the cache while all of A passes by.</summary>
    private const int BlockWidth = 32;

    private readonly int _length;
    private readonly int _count;

    /// <summary>The columns of A, in groups of [length, <see cref="PanelWidth"/>]. Zeros fill the last group.</summary>
    private readonly double[][] _panels;

    /// <param name="left">The dense matrix A. Its values are copied.</param>
    public ColumnProducts(Matrix<double> left)
    {
        _length = left.RowCount;
        _count = left.ColumnCount;
        _panels = new double[(_count + PanelWidth - 1) / PanelWidth][];
        var values = left.AsColumnMajorArray();
        for (var column = 0; column < _count; column++)
        {
            var panel = _panels[column / PanelWidth] ??= new double[_length * PanelWidth];
            for (var i = 0; i < _length; i++)
            {
                panel[(i * PanelWidth) + (column % PanelWidth)] = values[(column * _length) + i];
            }
        }
    }

    /// <summary>Returns AᵀB for two dense matrices with equally many rows.</summary>
    public static Matrix<double> Compute(Matrix<double> left, Matrix<double> right) =>
        new ColumnProducts(left).Multiply(right);

    /// <summary>Returns AᵀB, if that's known to be symmetric. It takes half the time.</summary>
    public static Matrix<double> ComputeSymmetric(Matrix<double> left, Matrix<double> right)
    {
        var products = new ColumnProducts(left).Multiply(right, skipsLowerHalf: true);
        var values = products.AsColumnMajorArray();
        var size = products.RowCount;
        for (var column = 0; column < size; column++)
        {
            for (var row = column + 1; row < size; row++)
            {
                values[(column * size) + row] = values[(row * size) + column];
            }
        }

        return products;
    }

    /// <summary>Returns the inner product of each column of a dense matrix with itself.</summary>
    public static double[] SumSquares(Matrix<double> matrix)
    {
        var values = matrix.AsColumnMajorArray();
        var sums = new double[matrix.ColumnCount];
        for (var column = 0; column < sums.Length; column++)
        {
            foreach (var value in values.AsSpan(column * matrix.RowCount, matrix.RowCount))
            {
                sums[column] = Math.FusedMultiplyAdd(value, value, sums[column]);
            }
        }

        return sums;
    }

    /// <summary>Returns AᵀB.</summary>
    /// <param name="right">The dense matrix B, with as many rows as A.</param>
    public Matrix<double> Multiply(Matrix<double> right) => Multiply(right, skipsLowerHalf: false);

    private Matrix<double> Multiply(Matrix<double> right, bool skipsLowerHalf)
    {
        ArgumentOutOfRangeException.ThrowIfNotEqual(right.RowCount, _length, nameof(right));
        var values = right.AsColumnMajorArray();
        var products = new double[_count * right.ColumnCount];
        Span<double> tile = stackalloc double[TileWidth * PanelWidth];
        for (var block = 0; block < right.ColumnCount; block += BlockWidth)
        {
            var end = Math.Min(block + BlockWidth, right.ColumnCount);
            var bottom = skipsLowerHalf ? end : _count;
            for (var top = 0; top < bottom; top += PanelWidth)
            {
                var height = Math.Min(PanelWidth, _count - top);
                for (var first = block; first < end; first += TileWidth)
                {
                    var width = Math.Min(TileWidth, end - first);
                    MultiplyTile(_panels[top / PanelWidth], values.AsSpan(first * _length, width * _length), tile);
                    for (var i = 0; i < width; i++)
                    {
                        tile.Slice(i * PanelWidth, height).CopyTo(products.AsSpan(((first + i) * _count) + top));
                    }
                }
            }
        }

        return Matrix<double>.Build.Dense(_count, right.ColumnCount, products);
    }

    /// <param name="columns">One to four columns of B. The last one stands in for those that are missing.</param>
    /// <param name="tile">Gets [<see cref="TileWidth"/>, <see cref="PanelWidth"/>].</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void MultiplyTile(double[] panel, ReadOnlySpan<double> columns, Span<double> tile)
    {
        var length = _length;
        var last = columns.Length - length;
        var first = columns[..length];
        var second = columns.Slice(Math.Min(length, last), length);
        var third = columns.Slice(Math.Min(2 * length, last), length);
        var fourth = columns.Slice(last, length);
        var rows = MemoryMarshal.Cast<double, PanelRow>(panel.AsSpan())[..length];
        PanelRow one = default;
        PanelRow two = default;
        PanelRow three = default;
        PanelRow four = default;
        for (var i = 0; i < length; i++)
        {
            var lower = rows[i].Lower;
            var upper = rows[i].Upper;
            one.Add(lower, upper, first[i]);
            two.Add(lower, upper, second[i]);
            three.Add(lower, upper, third[i]);
            four.Add(lower, upper, fourth[i]);
        }

        var results = MemoryMarshal.Cast<double, PanelRow>(tile);
        results[0] = one;
        results[1] = two;
        results[2] = three;
        results[3] = four;
    }

    /// <summary>A value for each column of a panel.</summary>
    private struct PanelRow
    {
        public Vector256<double> Lower;
        public Vector256<double> Upper;

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public void Add(Vector256<double> lower, Vector256<double> upper, double factor)
        {
            var factors = Vector256.Create(factor);
            Lower = Vector256.FusedMultiplyAdd(lower, factors, Lower);
            Upper = Vector256.FusedMultiplyAdd(upper, factors, Upper);
        }
    }
}
