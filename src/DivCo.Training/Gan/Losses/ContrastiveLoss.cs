using DivCo.Training.Settings;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>
/// The contrastive term of DivCo (Liu et al., CVPR 2021, equation 3). Each condition has a query image, a positive and N negatives. The term is the
/// cross entropy of finding the positive among the N + 1 other images. The logits are inner products with the query, divided by a temperature. Only
/// the query is an anchor, and images of different conditions are never compared.
/// </summary>
/// <param name="negatives">N: number of negatives for each query.</param>
/// <param name="tau">The temperature.</param>
/// <param name="every">n: the term is computed only for every n-th condition, and multiplied by n to make up for the conditions left out.</param>
[Objective(
    Name,
    Weight = "lambda_contra",
    WeightHelp = "Weight of the contrastive term, introduced by DivCo.",
    Paired = 0.3,
    Metric = Metric,
    MetricHelp = "contrastive loss: ln(negatives + 1) if images don't depend on their latents, lower if they do",
    Order = 1
)]
internal sealed class ContrastiveLoss(double weight, int negatives, double tau, Reduction reduction, int every = 1)
    : IDisposable
{
    /// <summary>Name of the term in a trial's objective.</summary>
    public const string Name = "divco";

    /// <summary>Name of the term's metric in reports.</summary>
    public const string Metric = "loss_contra";

    private readonly Scalar _tau = tau.ToScalar();
    private readonly Scalar _every = every.ToScalar();

    public double Weight => weight;

    /// <summary>Returns the term for one slice of the batch, with its weight.</summary>
    /// <param name="rows">Feature vectors of the slice, ordered as for <see cref="Sum"/>.</param>
    /// <param name="queries">Number of queries in the whole batch, for <see cref="Reduction.Mean"/>.</param>
    public LossTerm CreateTerm(Tensor rows, Tensor queries)
    {
        var sum = every == 1 ? Sum(rows) : Sum(rows).mul(_every);
        return new LossTerm(Metric, weight, reduction == Reduction.Mean ? sum / queries : sum);
    }

    /// <summary>Returns the sum of the term over the conditions of <paramref name="rows"/>.</summary>
    /// <param name="rows">
    /// Feature vectors of B conditions, [(N + 2) B, F], block by block: row r * B + b belongs to condition b in block r. Block 0 has the queries,
    /// block 1 the positives, blocks 2... the negatives.
    /// </param>
    /// <returns>A scalar of the rows' type, with an autograd graph to every row.</returns>
    public Tensor Sum(Tensor rows)
    {
        var blocks = rows.view(negatives + 2, -1, rows.shape[1]);
        var query = blocks.narrow(0, 0, 1);
        var others = blocks.narrow(0, 1, negatives + 1);
        var logits = (query * others).sum(dim: 2).div(_tau);
        return (logits.logsumexp(0) - logits[0]).sum();
    }

    public void Dispose()
    {
        _tau.Dispose();
        _every.Dispose();
    }
}

/// <summary>Scales feature vectors to unit length.</summary>
internal static class FeatureNormalization
{
    private static readonly Scalar SmallestNorm = 1e-12.ToScalar();

    /// <summary>
    /// Divides each row by its L2 norm, or by 1e-12 if the norm is smaller. The input isn't modified, because the backward pass needs it.
    /// </summary>
    /// <param name="rows">[M, F].</param>
    public static Tensor Apply(Tensor rows) => rows / rows.norm(1, keepdim: true).clamp_min(SmallestNorm);
}
