using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Gan.Alternating;

/// <summary>
/// The number of a shard's positives and negatives that keep their graphs until the backward pass. With <c>contrast_every: n</c>, that's one in n, so
/// the rare step with the term needs about as much memory as if it had only its share of the conditions. The weights don't depend on this choice.
/// </summary>
/// <param name="Least">A number of batches whose graphs are too small to matter.</param>
internal sealed record KeptGraphs(int Every, int Least)
{
    /// <summary>Graphs with so many values, over all shards, take 64 MiB.</summary>
    private const double SmallValues = 1 << 24;

    /// <param name="weights">Number of weights of both networks.</param>
    public static KeptGraphs For(TrainingConfig config, long weights)
    {
        // A convolutional network has a width near the root of its weights, and keeps about so many values for each pixel.
        var values =
            (double)config.BatchSize * config.NegativeShards * config.Model.ImageSize.Pixels * Math.Sqrt(weights);
        return new(config.ContrastEvery, (int)(SmallValues / values));
    }

    /// <param name="batches">Number of the shard's positives and negatives.</param>
    public int Count(int batches) => Math.Min(batches, Math.Max(Least, (batches + Every - 1) / Every));
}
