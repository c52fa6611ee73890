using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>
/// The energy score (Gneiting and Raftery, 2007) of two samples a and b of one input, whose real target is y:
/// <code>
/// L = (d(a, y) + d(b, y) - d(a, b)) / 2
/// </code>
/// The target attracts both samples, and they repel each other. Samples that vary as the targets do have the lowest expected loss.
/// </summary>
public static class Energy
{
    /// <summary>Returns the loss of each row, [rows], where d is the mean absolute difference. It replaces the L1 loss of pix2pix.</summary>
    /// <param name="images">[rows, ...]. The other two tensors have the same shape.</param>
    /// <param name="otherImages">Images of the same inputs, from independent latents.</param>
    /// <exception cref="ArgumentException">The shapes differ.</exception>
    public static Tensor ComparePixels(Tensor images, Tensor otherImages, Tensor targets)
    {
        Require.SameShape(otherImages, images);
        Require.SameShape(targets, images);
        using var scope = new FormulaScope(images, otherImages, targets);
        var loss = Score(images.ToVectors(), otherImages.ToVectors(), targets.ToVectors(), x => x.abs().mean([1]));
        return scope.Keep(loss);
    }

    /// <summary>
    /// Returns the loss of each row, [rows], where d is the Euclidean distance. The channels of each position are first scaled to one length, and
    /// all positions together have the length 1.
    /// </summary>
    /// <param name="features">[rows, channels, ...], such as a discriminator's last maps. The other two tensors have the same shape.</param>
    /// <exception cref="ArgumentException">The shapes differ.</exception>
    public static Tensor CompareFeatures(Tensor features, Tensor otherFeatures, Tensor targetFeatures)
    {
        Require.SameShape(otherFeatures, features);
        Require.SameShape(targetFeatures, features);
        using var scope = new FormulaScope(features, otherFeatures, targetFeatures);
        var loss = Score(Normalize(features), Normalize(otherFeatures), Normalize(targetFeatures), x => x.norm(1));
        return scope.Keep(loss);
    }

    /// <param name="length">Returns the length of each row.</param>
    private static Tensor Score(Tensor one, Tensor other, Tensor target, Func<Tensor, Tensor> length)
    {
        var misses = length(one - target).Plus(length(other - target));
        return (misses - length(one - other)).Over(2);
    }

    private static Tensor Normalize(Tensor maps)
    {
        var positions = maps.ToVectors().reshape(maps.shape[0], maps.shape[1], -1);
        return Contrastive.Normalize(positions).flatten(1).Over(Math.Sqrt(positions.shape[2]));
    }
}
