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

    public static KeptGraphs For(TrainingConfig config, params INetwork[] networks)
    {
        var counted = networks.Sum(network => network.GraphValues ?? 0);

        // Assume that the others are ResNets, which keep about the root of their weights for each pixel. A DCGAN keeps a tenth of that.
        var weights = networks.Where(network => network.GraphValues is null).Sum(one => one.Parameters.Parameters);
        var assumed = config.Model.ImageSize.Pixels * Math.Sqrt(weights);
        var values = (counted + assumed) * config.BatchSize * config.NegativeShards;
        return new(config.ContrastEvery, (int)(SmallValues / values));
    }

    /// <param name="batches">Number of the shard's positives and negatives.</param>
    public int Count(int batches) => Math.Min(batches, Math.Max(Least, (batches + Every - 1) / Every));
}
