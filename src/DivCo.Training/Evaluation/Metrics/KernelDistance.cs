using DivCo.Protocol;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation.Metrics;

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
        var stream = new PhiloxStream(seed, StreamPurpose.EvaluationDraw);
        var (first, second) = (
            RandomOrder.Shuffle(real.Count, stream, sample: 0),
            RandomOrder.Shuffle(generated.Count, stream, sample: 1)
        );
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

/// <summary>Random pairs of different images of a condition, for the mean perceptual distance.</summary>
internal static class RandomPairs
{
    /// <summary>Draws each pair independently, so a pair can occur more than once.</summary>
    /// <param name="images">Number of images, at least 2.</param>
    public static (int One, int Other)[] Draw(int images, int pairs, ulong seed, int condition)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(images, 2);
        var stream = new PhiloxStream(seed, StreamPurpose.EvaluationDraw);
        var drawn = new (int, int)[pairs];
        for (var i = 0; i < pairs; i++)
        {
            var one = RandomOrder.Below(images, stream, (uint)condition, (uint)(2 * i), time: 3);
            var other = RandomOrder.Below(images - 1, stream, (uint)condition, (uint)((2 * i) + 1), time: 3);
            drawn[i] = (one, other >= one ? other + 1 : other);
        }

        return drawn;
    }
}

/// <summary>Random permutations and numbers that depend only on a Philox stream.</summary>
internal static class RandomOrder
{
    /// <summary>Returns the numbers 0 to count - 1 in random order (Fisher-Yates shuffle).</summary>
    /// <param name="time">Selects random numbers from the stream, together with <paramref name="sample"/>.</param>
    public static int[] Shuffle(int count, PhiloxStream stream, uint sample, uint time = 0)
    {
        var order = Enumerable.Range(0, count).ToArray();
        for (var last = count - 1; last > 0; last--)
        {
            var other = Below(last + 1, stream, sample, (uint)last, time);
            (order[last], order[other]) = (order[other], order[last]);
        }

        return order;
    }

    /// <summary>Returns a random number in [0, bound). The bias is below 2^-20 for bounds up to 2^32.</summary>
    public static int Below(int bound, PhiloxStream stream, uint sample, uint element, uint time = 0) =>
        (int)(PhiloxStream.ToUniform(stream.Bits(time, sample, 0, element)) * bound);
}
