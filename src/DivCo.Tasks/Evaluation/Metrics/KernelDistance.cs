using DivCo.Engine.RandomNumbers;
using DivCo.Sweeps;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// Kernel distance of two sets of features (KID; Binkowski, Sutherland, Arbel and Gretton, ICLR 2018). It's the unbiased estimate of MMD^2
/// with the kernel (x·y / F + 1)^3, averaged over disjoint blocks of shuffled samples.
/// </summary>
internal static class KernelDistance
{
    /// <summary>Default number of samples in a block.</summary>
    public const int BlockSize = 1000;

    /// <param name="blockSize">Number of samples in a block, at least 2. Reduced if a set is smaller.</param>
    /// <param name="seed">Seed for shuffling the samples.</param>
    /// <returns>The distance can be slightly below 0 if the sets are similar. Its error is NaN for a single block.</returns>
    /// <exception cref="ArgumentOutOfRangeException">A set has fewer than two rows.</exception>
    public static Estimate Compute(FeatureRows real, FeatureRows generated, ulong seed, int blockSize = BlockSize)
    {
        var samples = Math.Min(real.Count, generated.Count);
        var size = Math.Min(blockSize, samples);
        ArgumentOutOfRangeException.ThrowIfLessThan(size, 2, nameof(blockSize));
        var stream = new PhiloxSequence(seed, StreamPurpose.EvaluationDraw);
        var first = RandomOrder.Shuffle(real.Count, stream, sample: 0);
        var second = RandomOrder.Shuffle(generated.Count, stream, sample: 1);
        var blocks = Enumerable
            .Range(0, samples / size)
            .Select(block =>
                OfBlock(
                    real.Select(first.AsSpan(block * size, size)),
                    generated.Select(second.AsSpan(block * size, size))
                )
            )
            .ToArray();
        return Estimate.Average(blocks);
    }

    /// <summary>Computes the unbiased estimate for one block: no sample is compared with itself.</summary>
    private static double OfBlock(FeatureRows real, FeatureRows generated)
    {
        var pairs = (double)real.Count * (real.Count - 1);
        return (Sum(real, real, withItself: false) / pairs)
            + (Sum(generated, generated, withItself: false) / pairs)
            - (2 * Sum(real, generated, withItself: true) / ((double)real.Count * generated.Count));
    }

    private static double Sum(FeatureRows rows, FeatureRows columns, bool withItself)
    {
        double sum = 0;
        RowProducts.Inner(rows, columns, (row, products) =>
        {
            for (var column = 0; column < products.Length; column++)
            {
                var kernel = (products[column] / rows.Length) + 1;
                sum += withItself || column != row ? kernel * kernel * kernel : 0;
            }
        });
        return sum;
    }
}
