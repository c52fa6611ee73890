using DivCo.Engine.RandomNumbers;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Draws the latents of DivCo (Liu et al., CVPR 2021, section 3.2). A query is drawn from N(0, I). Each element of a positive is uniformly
/// distributed between x - R and x + R, where x is the query's element. Negatives are drawn from N(0, I), but each element differs from x by at least
/// R. They are drawn directly, without rejection sampling, so the cost doesn't depend on R.
/// </summary>
/// <remarks>
/// <see cref="Losses.Contrastive.Augment"/> draws from the same distributions. This class draws on the host, by step and sample, so that a latent
/// has the same bits on any device and in any shard.
/// </remarks>
/// <param name="radius">R, above 0 and at most 3.</param>
internal sealed class LatentAugmentation(ulong seed, double radius)
{
    private readonly PhiloxSequence _queries = new(seed, StreamPurpose.Query);
    private readonly PhiloxSequence _positives = new(seed, StreamPurpose.Positive);
    private readonly PhiloxSequence _negatives = new(seed, StreamPurpose.Negative);

    public void DrawQuery(int step, int sample, Span<float> destination) =>
        NormalDistribution.Draw(_queries, step, sample, 0, destination);

    public void DrawPositive(int step, int sample, ReadOnlySpan<float> query, Span<float> destination)
    {
        using var uniforms = new UniformBuffer(_positives, step, sample, 0, destination.Length);
        for (var i = 0; i < destination.Length; i++)
        {
            destination[i] = (float)(query[i] + ((2 * uniforms.Values[i] - 1) * radius));
        }
    }

    /// <summary>Returns the distributions from which a query's negatives are drawn, one distribution for each element of the latent.</summary>
    public TruncatedNormal[] CreateNegativeDistributions(ReadOnlySpan<float> query)
    {
        var distributions = new TruncatedNormal[query.Length];
        for (var i = 0; i < query.Length; i++)
        {
            distributions[i] = new TruncatedNormal(query[i], radius);
        }

        return distributions;
    }

    /// <param name="index">Number of the negative within the sample, from 0.</param>
    /// <param name="outside">The distributions that <see cref="CreateNegativeDistributions"/> returns for the sample's query.</param>
    public void DrawNegative(
        int step,
        int sample,
        int index,
        ReadOnlySpan<TruncatedNormal> outside,
        Span<float> destination
    )
    {
        using var uniforms = new UniformBuffer(_negatives, step, sample, index, destination.Length);
        for (var i = 0; i < destination.Length; i++)
        {
            destination[i] = outside[i].Quantile(uniforms.Values[i]);
        }
    }
}
