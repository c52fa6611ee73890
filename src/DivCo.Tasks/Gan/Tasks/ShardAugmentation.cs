using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The <see cref="DiscriminatorAugmentation"/> of a shard's real or generated images in one batch.</summary>
/// <param name="drawn">Its random values, with one row for each sample. Null if the trial doesn't augment.</param>
internal sealed class ShardAugmentation(Tensor[]? drawn)
{
    /// <summary>Returns images as a discriminator sees them, [rows, C, H, W].</summary>
    /// <param name="order">Order of the rows. Null if there is one for each sample, or several such groups one after the other.</param>
    public Tensor Apply(Tensor images, LatentRows? order = null) =>
        drawn is null
            ? images
            : DiscriminatorAugmentation.Apply(images, drawn, samples =>
                LatentRows.Expand(samples, images.Shape[0], order)
            );

    /// <summary>Returns the samples' conditions as a discriminator sees them. Input images move with their targets, and labels stay.</summary>
    public Tensor ApplyToConditions(Tensor conditions) =>
        drawn is null || conditions.dim() == 2
            ? conditions
            : DiscriminatorAugmentation.Move(conditions, drawn, samples => samples);
}
