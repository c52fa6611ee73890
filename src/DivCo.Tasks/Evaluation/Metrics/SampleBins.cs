using DivCo.Engine.RandomNumbers;
using DivCo.Platform;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// Bins for comparing the distributions of training samples and generated samples (Richardson and Weiss, "On GANs and GMMs", NeurIPS 2018). The bins
/// come from k-means on the training samples, and a sample belongs to the bin with the nearest centre. The settings are those of the authors' code:
/// if samples have more than 1,000 dimensions, only a random sixth of the dimensions is used. Unlike the authors' code, this class never uses more
/// than 2,048 dimensions.
/// </summary>
internal sealed class SampleBins
{
    private const int ManyDimensions = 1000;
    private const int Share = 6;
    private const int MostDimensions = 2048;
    private const int MaxIterations = 100;
    private const float Ridge = 1e-6f;

    private readonly float[] _offsets;
    private readonly float[] _scales;
    private readonly FeatureRows _centres;

    /// <param name="training">Training samples, reduced to the used dimensions.</param>
    /// <param name="whitening">
    /// True to normalize each dimension to mean 0 and standard deviation 1, using the statistics of the training samples.
    /// </param>
    /// <param name="starts">Number of k-means runs. The best result is used.</param>
    /// <exception cref="ArgumentOutOfRangeException">There are fewer training samples than bins.</exception>
    public SampleBins(
        FeatureRows training,
        int bins,
        ulong seed,
        bool whitening = true,
        int starts = 10,
        BatchRunner? runner = null
    )
    {
        _offsets = new float[training.Length];
        _scales = Enumerable.Repeat(1f, training.Length).ToArray();
        for (var i = 0; i < training.Length && whitening; i++)
        {
            (_offsets[i], _scales[i]) = MeanAndScale(training, i);
        }

        var clusters = KMeans.Fit(Whiten(training), bins, starts, MaxIterations, seed, runner);
        var bySize = Enumerable
            .Range(0, bins)
            .OrderByDescending(bin => clusters.Assignment.Count(assigned => assigned == bin))
            .ToArray();
        _centres = clusters.Centres.Select(bySize);
        TrainingCounts = Count(Assign(training));
    }

    /// <summary>Restores bins from the result of <see cref="ToArray"/>.</summary>
    public SampleBins(float[] values, int dimensions, int bins)
    {
        _offsets = values[..dimensions];
        _scales = values[dimensions..(2 * dimensions)];
        _centres = new FeatureRows(values.AsMemory(2 * dimensions, bins * dimensions), dimensions);
        TrainingCounts = [.. values[^bins..].Select(count => (int)count)];
    }

    /// <summary>Number of used dimensions.</summary>
    public int Length => _centres.Length;

    /// <summary>Number of training samples in each bin, largest first.</summary>
    public int[] TrainingCounts { get; }

    /// <summary>
    /// Returns the indices of the used dimensions: all, or a random sixth if there are many. The limit of 2,048 avoids hours of computation for
    /// images of 256 x 256 pixels.
    /// </summary>
    public static int[] Dimensions(int length, ulong seed) =>
        length > ManyDimensions
            ? RandomOrder.Shuffle(length, new PhiloxSequence(seed, StreamPurpose.EvaluationDraw), sample: 0, time: 2)[
                ..Math.Min(length / Share, MostDimensions)
            ]
            : [.. Enumerable.Range(0, length)];

    /// <returns>(2 + bins) * dimensions + bins values.</returns>
    public float[] ToArray() => [.. _offsets, .. _scales, .. _centres.Values.Span, .. TrainingCounts];

    /// <summary>Returns the bin of each sample.</summary>
    public int[] Assign(FeatureRows samples) => KMeans.Assign(Whiten(samples), _centres).Nearest;

    /// <summary>Returns the number of samples in each bin.</summary>
    public int[] Count(IEnumerable<int> assigned)
    {
        var counts = new int[_centres.Count];
        foreach (var bin in assigned)
        {
            counts[bin]++;
        }

        return counts;
    }

    private static (float Mean, float Scale) MeanAndScale(FeatureRows rows, int dimension)
    {
        var sum = 0.0;
        var squares = 0.0;
        for (var row = 0; row < rows.Count; row++)
        {
            sum += rows.Row(row)[dimension];
        }

        var mean = sum / rows.Count;
        for (var row = 0; row < rows.Count; row++)
        {
            var difference = rows.Row(row)[dimension] - mean;
            squares += difference * difference;
        }

        return ((float)mean, (float)(1 / (Math.Sqrt(squares / rows.Count) + Ridge)));
    }

    private FeatureRows Whiten(FeatureRows rows)
    {
        var values = rows.Values.ToArray();
        for (var i = 0; i < values.Length; i++)
        {
            values[i] = (values[i] - _offsets[i % rows.Length]) * _scales[i % rows.Length];
        }

        return new FeatureRows(values, rows.Length);
    }
}
