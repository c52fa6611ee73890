using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>
/// DivCo's contrastive loss with its latent augmentation (Liu et al., CVPR 2021, section 3.2). For one condition, close
/// latents should give similar images, and distant latents different ones.
/// </summary>
/// <example>
/// <code>
/// var contrastive = new Contrastive(tau: 1, radius: 0.001, negatives: 10);
/// var loss = adversarial + contrastive.Compute((z, y) => D.Features(G.call(z, y)), latents, labels).mean();
/// </code>
/// </example>
/// <param name="tau">τ, the temperature.</param>
/// <param name="radius">R, the most that an element of a positive differs from its query's.</param>
/// <param name="negatives">N, the number of negatives for each query.</param>
/// <param name="every">Only one in this many rows is a query, which saves time. The paper has 1.</param>
/// <param name="normalize">True to scale features to length 1.</param>
/// <exception cref="ArgumentOutOfRangeException">A number isn't finite and above 0.</exception>
public sealed class Contrastive(
    double tau = 1,
    double radius = 0.001,
    int negatives = 10,
    int every = 1,
    bool normalize = true
)
{
    private readonly double _tau = Require.Positive(tau);
    private readonly double _radius = Require.Positive(radius);
    private readonly int _negatives = Require.Positive(negatives);
    private readonly int _every = Require.Positive(every);

    /// <summary>Returns the loss of each query, [queries]. It's ln(N + 1) if the images ignore their latents.</summary>
    /// <param name="featuresOf">
    /// E(G(z, y)): generates images, and returns a row of features for each. It's called once, with N + 2 rows for each
    /// query. Turn off dropout and other noise there, which would make a positive differ as much as the negatives do.
    /// </param>
    /// <param name="latents">z, drawn from N(0, I), [rows, ...].</param>
    /// <param name="conditions">y, such as labels or images, [rows, ...].</param>
    public Tensor Compute(Func<Tensor, Tensor, Tensor> featuresOf, Tensor latents, Tensor conditions)
    {
        Require.RowForEach(conditions, latents);
        var z = Augment(latents.TakeEvery(_every));
        var y = conditions.TakeEvery(_every).RepeatRows(_negatives + 2);
        var features = featuresOf(z, y);
        Require.RowForEach(features, z);
        return Compare(features);
    }

    /// <summary>
    /// Returns the queries z, their positives, their first negatives and so on, in one batch. In each element:
    /// <code>
    /// z⁺ = z + δ,    where δ ~ U(-R, R)
    /// z⁻ ~ N(0, 1),  where |z⁻ - z| ≥ R
    /// </code>
    /// </summary>
    /// <param name="queries">[rows, ...], float32 or float64.</param>
    /// <param name="random">A generator on the queries' device. Null to use libtorch's global one.</param>
    /// <returns>[(N + 2) rows, ...].</returns>
    public Tensor Augment(Tensor queries, Generator? random = null)
    {
        Require.FullPrecision(queries);
        using var scope = new FormulaScope(queries);
        var positives = queries.Plus(Draw.Uniform(-_radius, _radius, like: queries, random));
        var centres = queries.RepeatRows(_negatives);
        var distant = Draw.NormalOutside(centres.Plus(-_radius), centres.Plus(_radius), random);
        return scope.Keep(cat([queries, positives, distant]));
    }

    /// <summary>
    /// Returns the loss of each query (equation 3). With the features f of its image, f⁺ of the positive's and f⁻ of
    /// the negatives':
    /// <code>
    ///                       exp(⟨f, f⁺⟩ / τ)
    /// L = -log ─────────────────────────────────────────
    ///           exp(⟨f, f⁺⟩ / τ) + Σᵢ exp(⟨f, fᵢ⁻⟩ / τ)
    /// </code>
    /// </summary>
    /// <param name="features">[(N + 2) rows, ...], in the order of <see cref="Augment"/>.</param>
    /// <returns>[rows], in float32 unless the features are float64.</returns>
    public Tensor Compare(Tensor features)
    {
        Require.Blocks(features, _negatives + 2);
        using var scope = new FormulaScope(features);
        var vectors = features.ToVectors();
        var blocks = (normalize ? Normalize(vectors) : vectors).reshape(_negatives + 2, -1, vectors.shape[1]);
        var query = blocks.narrow(0, 0, 1);
        var positiveAndNegatives = blocks.narrow(0, 1, _negatives + 1);
        var logits = (query * positiveAndNegatives).sum(dim: 2).Over(_tau);
        return scope.Keep(logits.logsumexp(0) - logits[0]);
    }

    /// <summary>Scales each of the vectors [rows, features] to length 1. A vector of zeros stays as it is.</summary>
    public static Tensor Normalize(Tensor vectors)
    {
        using var scope = new FormulaScope(vectors);
        return scope.Keep(vectors / vectors.norm(1, keepdim: true).AtLeast(1e-12));
    }
}
