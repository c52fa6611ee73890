using DivCo.Losses;
using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The <see cref="Contrastive"/> loss as a term of the built-in tasks.</summary>
/// <param name="negatives">N: number of negatives for each query.</param>
/// <param name="tau">The temperature.</param>
/// <param name="every">n: the term is computed only for every n-th condition, and multiplied by n to make up for the conditions left out.</param>
internal sealed class ContrastiveTerm(double weight, int negatives, double tau, Reduction reduction, int every = 1)
{
    // Each shard normalizes its own features, before they are exchanged.
    private readonly Contrastive _loss = new(tau, negatives: negatives, normalize: false);

    public double Weight => weight;

    /// <summary>Returns the term for one slice of the batch, with its weight.</summary>
    /// <param name="rows">Feature vectors of the slice, ordered as for <see cref="Contrastive.Compare"/>.</param>
    /// <param name="queries">Number of queries in the whole batch, for <see cref="Reduction.Mean"/>.</param>
    public LossTerm CreateTerm(Tensor rows, Tensor queries)
    {
        var compared = _loss.Compare(rows).sum();
        var sum = every == 1 ? compared : compared.mul(every);
        var reduced = reduction switch
        {
            Reduction.Mean => sum / queries,
            Reduction.Sum => sum,
        };
        return new LossTerm(Objectives.Contrastive.Metric, weight, reduced);
    }
}
