using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>
/// The mode-seeking loss of MSGAN (Mao et al., CVPR 2019). As in its authors' code, a whole batch has one ratio:
/// <code>
/// L = 1 / (r + 1e-5),  where r = mean |G(z₁, y) - G(z₂, y)| / mean |z₁ - z₂|
/// </code>
/// </summary>
public static class ModeSeeking
{
    /// <summary>Returns the loss, a scalar, for two images of each condition and their latents.</summary>
    public static Tensor Compute(Tensor images, Tensor otherImages, Tensor latents, Tensor otherLatents)
    {
        Require.SameShape(otherImages, images);
        Require.SameShape(otherLatents, latents);
        using var scope = new FormulaScope(images, otherImages, latents, otherLatents);
        var imageDistance = (images - otherImages).abs().mean();
        var latentDistance = (latents - otherLatents).abs().mean();
        return scope.Keep(FromDistances(imageDistance, latentDistance));
    }

    /// <summary>Returns the loss for two mean distances, such as those of a batch that lies on several devices.</summary>
    public static Tensor FromDistances(Tensor imageDistance, Tensor latentDistance)
    {
        using var scope = new FormulaScope(imageDistance, latentDistance);
        var ratio = imageDistance / latentDistance;
        return scope.Keep(ratio.Plus(1e-5).reciprocal());
    }
}
