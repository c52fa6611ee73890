using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Gan.Paired;

/// <summary>The quantities from which a step's loss is computed. Each is averaged over the batch.</summary>
internal enum Quantity
{
    /// <summary>The generator's adversarial loss on images with encoded latents. In pix2pix, which has no encoder, on all generated images.</summary>
    EncodedCost,

    /// <summary>The generator's adversarial loss on images with random latents.</summary>
    RandomCost,

    /// <summary>The absolute difference between an image and its target, for each pixel and channel.</summary>
    TargetDistance,

    /// <summary>The KL divergence of encoded latents from the prior.</summary>
    Divergence,

    /// <summary>The loss of the first discriminator (D) on targets.</summary>
    Real,

    /// <summary>The loss of the first discriminator (D) on generated images.</summary>
    Fake,

    /// <summary>The loss of the second discriminator (D2) on targets of other pairs.</summary>
    OtherReal,

    /// <summary>The loss of the second discriminator (D2) on images with random latents.</summary>
    RandomFake,
}

/// <summary>
/// The sums from which the loss is computed. For each quantity, they contain the sum over the shard's samples and the number of added values.
/// </summary>
internal sealed class ShardSums
{
    private readonly Dictionary<Quantity, (Tensor Sum, long Count)> _sums = [];

    public static int Length { get; } = 2 * Enum.GetValues<Quantity>().Length;

    public bool IsEmpty => _sums.Count == 0;

    /// <summary>Stores the sum of a quantity. Must be called at most once for each quantity.</summary>
    /// <param name="sum">A float64 scalar.</param>
    public void Add(Quantity quantity, Tensor sum, long count) => _sums.Add(quantity, (sum, count));

    /// <summary>Returns all sums and numbers of values as one vector.</summary>
    /// <param name="neighbour">Any tensor on the device that should hold the vector.</param>
    /// <returns>[<see cref="Length"/>], float64. Quantities that the shard doesn't have are 0.</returns>
    public Tensor ToVector(Tensor neighbour)
    {
        var zero = Layers.Number(neighbour, 0);
        return stack([
            .. Enum.GetValues<Quantity>()
                .SelectMany(quantity =>
                    (Tensor[])(
                        _sums.TryGetValue(quantity, out var own)
                            ? [own.Sum, Layers.Number(neighbour, own.Count)]
                            : [zero, zero]
                    )
                ),
        ]);
    }

    /// <summary>Returns the mean of each quantity. NaN for quantities that the trial doesn't have.</summary>
    public static IReadOnlyList<Tensor> Means(Tensor statistics)
    {
        var pairs = statistics.narrow(0, 0, Length).view(-1, 2);
        return Layers.Mean(pairs.select(1, 0), pairs.select(1, 1)).unbind();
    }
}
