using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>
/// The latent regression of BicycleGAN (Zhu et al., NeurIPS 2017). An encoder E should recover a latent from its image:
/// <code>
/// L = |E(G(z, y)) - z|
/// </code>
/// </summary>
public static class LatentRegression
{
    /// <summary>Returns the loss of each element of the latents. The paper takes their mean.</summary>
    /// <param name="recovered">E(G(z, y)), in the shape of the latents.</param>
    /// <param name="latents">z.</param>
    public static Tensor Compute(Tensor recovered, Tensor latents)
    {
        Require.SameShape(recovered, latents);
        using var scope = new FormulaScope(recovered, latents);
        return scope.Keep((recovered - latents).abs());
    }
}
