using DivCo.Platform;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// Inner products and distances between all rows of two sets, in float64 and with the same bits on every machine. The results come in blocks, so the
/// matrix of all pairs is never in memory.
/// </summary>
internal static class RowProducts
{
    private const int BlockRows = 256;
    private const int FewestRows = 32;
    private const int BlockValues = 1 << 19; // with many columns, a block has fewer rows

    /// <summary>Receives the inner products or distances between row <paramref name="row"/> of the first set and all rows of the second.</summary>
    public delegate void TakeRow(int row, ReadOnlySpan<double> values);

    /// <summary>
    /// Calls <paramref name="take"/> for every row x of <paramref name="rows"/>, with its inner products x·y with all rows y of
    /// <paramref name="columns"/>.
    /// </summary>
    public static void Inner(FeatureRows rows, FeatureRows columns, TakeRow take)
    {
        var products = new ColumnProducts(columns.ToColumns());
        ForBlocks(
            rows,
            columns.Count,
            block => products.Multiply(block).AsColumnMajorArray(),
            BatchRunner.Inline,
            take
        );
    }

    /// <summary>
    /// Calls <paramref name="take"/> for every row x of <paramref name="rows"/>, with its squared distances |x - y|^2 from all rows y of
    /// <paramref name="columns"/>. Rounding never makes them negative.
    /// </summary>
    public static void SquaredDistances(FeatureRows rows, FeatureRows columns, BatchRunner? runner, TakeRow take)
    {
        var others = columns.ToColumns();
        var products = new ColumnProducts(others);
        var otherSquares = ColumnProducts.SumSquares(others);
        ForBlocks(rows, columns.Count, ComputeDistances, runner ?? BatchRunner.Inline, take);

        // |x|^2 + |y|^2 - 2 x·y. The inputs are float32 and the sum is float64, so cancellation costs only a few float64 ulps of the squared norms.
        double[] ComputeDistances(Matrix<double> block)
        {
            var values = products.Multiply(block).AsColumnMajorArray();
            foreach (var (row, square) in ColumnProducts.SumSquares(block).Index())
            {
                var ofRow = values.AsSpan(row * columns.Count, columns.Count);
                for (var column = 0; column < ofRow.Length; column++)
                {
                    ofRow[column] = Math.Max(0, square + otherSquares[column] - (2 * ofRow[column]));
                }
            }

            return values;
        }
    }

    private static void ForBlocks(
        FeatureRows rows,
        int columns,
        Func<Matrix<double>, double[]> compute,
        BatchRunner runner,
        TakeRow take
    )
    {
        var size = Math.Clamp(BlockValues / columns, FewestRows, BlockRows);
        var row = 0;
        foreach (var values in runner.Run("finding nearest neighbours", (rows.Count + size - 1) / size, Compute))
        {
            for (var start = 0; start < values.Length; start += columns)
            {
                take(row++, values.AsSpan(start, columns));
            }
        }

        double[] Compute(long block) => compute(rows.ToColumns((int)block * size, size));
    }
}
