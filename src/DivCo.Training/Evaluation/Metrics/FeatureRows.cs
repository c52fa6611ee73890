using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>Vectors of equal length, one row for each sample: the features of images, or their pixels.</summary>
internal sealed class FeatureRows
{
    /// <param name="values">[rows, length]. The values aren't copied, so they must not change.</param>
    /// <param name="length">Number of elements in a row.</param>
    /// <exception cref="ArgumentException">There are no rows, or the last one is incomplete.</exception>
    public FeatureRows(ReadOnlyMemory<float> values, int length)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(length, 1);
        if (values.Length == 0 || values.Length % length != 0)
        {
            throw new ArgumentException(
                $"{values.Length} values can't be divided into rows of {length}",
                nameof(values)
            );
        }

        Values = values;
        Length = length;
        Count = values.Length / length;
    }

    public ReadOnlyMemory<float> Values { get; }

    /// <summary>Number of elements in a row.</summary>
    public int Length { get; }

    public int Count { get; }

    /// <summary>Copies rows of equal length. There must be at least one.</summary>
    public static FeatureRows Join(IEnumerable<float[]> rows)
    {
        var all = rows.ToList();
        return new(all.SelectMany(row => row).ToArray(), all[0].Length);
    }

    public ReadOnlySpan<float> Row(int index) => Values.Span.Slice(index * Length, Length);

    /// <summary>Returns the rows at <paramref name="indices"/>, in that order.</summary>
    public FeatureRows Select(ReadOnlySpan<int> indices)
    {
        var values = new float[indices.Length * Length];
        for (var i = 0; i < indices.Length; i++)
        {
            Row(indices[i]).CopyTo(values.AsSpan(i * Length));
        }

        return new FeatureRows(values, Length);
    }
}

/// <summary>
/// Inner products and distances between all rows of two sets. They are computed in float64 by libtorch's matrix product, which gives the same bits on
/// all machines of the same hardware class (same CPU instruction set and libtorch version). The results come in blocks, so the matrix of all pairs is
/// never in memory.
/// </summary>
internal static class RowProducts
{
    private const int BlockRows = 256;
    private const int FewestRows = 32;
    private const int BlockValues = 1 << 19; // with many columns, a block has fewer rows

    private static readonly Scalar _one = 1.ToScalar();
    private static readonly Scalar _minusTwo = (-2).ToScalar();

    /// <summary>Receives the inner products or distances between row <paramref name="row"/> of the first set and all rows of the second.</summary>
    public delegate void TakeRow(int row, ReadOnlySpan<double> values);

    /// <summary>
    /// Calls <paramref name="take"/> for every row x of <paramref name="rows"/>, with its inner products x·y with all rows y of
    /// <paramref name="columns"/>.
    /// </summary>
    public static void Inner(FeatureRows rows, FeatureRows columns, TakeRow take)
    {
        using var scope = NewDisposeScope();
        var right = Matrix(columns, 0, columns.Count).t();
        ForBlocks(rows, columns.Count, block => block.mm(right), BatchRunner.Inline, take);
    }

    /// <summary>
    /// Calls <paramref name="take"/> for every row x of <paramref name="rows"/>, with its squared distances |x - y|^2 from all rows y of
    /// <paramref name="columns"/>. Rounding never makes them negative.
    /// </summary>
    public static void SquaredDistances(FeatureRows rows, FeatureRows columns, BatchRunner? runner, TakeRow take)
    {
        using var scope = NewDisposeScope();
        var right = Matrix(columns, 0, columns.Count);
        var transposed = right.t();
        var squares = right.mul(right).sum(dim: 1).unsqueeze(0);
        ForBlocks(rows, columns.Count, Distances, runner ?? BatchRunner.Inline, take);

        // |x|^2 + |y|^2 - 2 x·y. The inputs are float32 and the sum is float64, so cancellation costs only a few float64 ulps of the squared norms.
        Tensor Distances(Tensor block) =>
            block
                .mul(block)
                .sum(dim: 1, keepdim: true)
                .add(squares, _one)
                .add_(block.mm(transposed), _minusTwo)
                .relu_();
    }

    /// <summary>Returns a range of rows as a new float64 tensor, [count, length].</summary>
    public static Tensor Matrix(FeatureRows rows, int start, int count) =>
        ComputeDevice
            .Cpu.From(rows.Values.Span.Slice(start * rows.Length, count * rows.Length), count, rows.Length)
            .to(float64);

    private static void ForBlocks(
        FeatureRows rows,
        int columns,
        Func<Tensor, Tensor> compute,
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

        double[] Compute(long block)
        {
            using var scope = NewDisposeScope();
            var start = (int)block * size;
            return ComputeDevice.Read<double>(compute(Matrix(rows, start, Math.Min(size, rows.Count - start))));
        }
    }
}
