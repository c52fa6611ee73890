using DivCo.Tasks.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Penalties that keep the latents of an encoder close to N(0, I), so that images can later be generated from latents drawn from N(0, I).
/// </summary>
internal static class GaussianPrior
{
    private static readonly Scalar One = 1.ToScalar();
    private static readonly Scalar Two = 2.ToScalar();
    private static readonly Scalar Half = 0.5.ToScalar();
    private static readonly Scalar MinusHalf = (-0.5).ToScalar();

    /// <summary>Draws latents from an encoder's distributions: mean + noise * standard deviation.</summary>
    /// <param name="noise">Standard normal noise, [rows, latent dim].</param>
    public static Tensor Sample(Tensor mean, Tensor logVariance, Tensor noise) =>
        Layers.Add(mean, noise * logVariance.mul(Half).exp());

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
        return (v - (m * m) - v.exp()).add(One, One).sum().mul(MinusHalf);
    }

    /// <summary>
    /// Returns the sum of squares over all elements, in float64. Used instead of <see cref="Divergence"/> for encoders that return no variance.
    /// </summary>
    public static Tensor SquaredNorm(Tensor codes) => codes.to(float64).pow(Two).sum();
}
