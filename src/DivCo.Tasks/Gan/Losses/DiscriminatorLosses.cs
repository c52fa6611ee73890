using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The discriminator's loss terms for real and for generated images.</summary>
internal static class DiscriminatorLosses
{
    /// <summary>
    /// Returns the discriminator's losses on real and on generated images. Passes all images through the discriminator in one call, which launches
    /// half as many kernels as two calls. Don't use this method with batch norm, because its statistics would mix real and generated images.
    /// </summary>
    /// <param name="maps">The discriminator: returns the logits for a batch of images, one tensor for each scale.</param>
    /// <param name="fakes">Generated images. The method detaches them, so no gradient reaches the generator.</param>
    /// <returns>The loss on real images and the loss on generated images, each summed over the images. Float64 scalars.</returns>
    public static (Tensor Real, Tensor Fake) Sum(
        Func<Tensor, IReadOnlyList<Tensor>> maps,
        Tensor reals,
        Tensor fakes,
        AdversarialLoss adversarial
    )
    {
        long[] rows = [reals.Shape[0], fakes.Shape[0]];
        Tensor[][] logits = [.. maps(cat([reals, fakes.detach()])).Select(map => map.split(rows))];
        return (
            MultiScaleLoss.Sum([.. logits.Select(map => map[0])], adversarial.Real),
            MultiScaleLoss.Sum([.. logits.Select(map => map[1])], adversarial.Fake)
        );
    }
}
