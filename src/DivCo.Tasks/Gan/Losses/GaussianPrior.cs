using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Penalties that keep the latents of an encoder close to N(0, I), so that images can later be generated from latents drawn from N(0, I).
/// </summary>
internal static class GaussianPrior
{
    /// <summary>Draws latents from an encoder's distributions: mean + noise * standard deviation.</summary>
    /// <param name="noise">Standard normal noise, [rows, latent dim].</param>
    public static Tensor Sample(Tensor mean, Tensor logVariance, Tensor noise) =>
        mean + (noise * (logVariance * 0.5).exp());

    /// <summary>
    /// Returns the Kullback-Leibler divergence of N(mean, exp(log variance)) from N(0, I): -1/2 (1 + log variance - mean^2 - exp(log variance)),
    /// summed over all rows and elements, in float64. The caller adds the sums of all shards and divides by the number of rows.
    /// </summary>
    /// <param name="mean">[rows, latent dim].</param>
    /// <param name="logVariance">[rows, latent dim].</param>
    public static Tensor Divergence(Tensor mean, Tensor logVariance)
    {
        var m = mean.to(float64);
        var v = logVariance.to(float64);
        return (v - (m * m) - v.exp() + 1).sum() * -0.5;
    }

    /// <summary>
    /// Returns the sum of squares over all elements, in float64. Used instead of <see cref="Divergence"/> for encoders that return no variance.
    /// </summary>
    public static Tensor SquaredNorm(Tensor codes) => codes.to(float64).square().sum();
}
