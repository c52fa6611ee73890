namespace DivCo.Tasks.Gan.Paired;

/// <summary>The quantities from which a step's loss is computed. Each is averaged over the batch.</summary>
internal static class Quantity
{
    /// <summary>The generator's adversarial loss on images with encoded latents. In pix2pix, which has no encoder, on all generated images.</summary>
    public const string EncodedCost = nameof(EncodedCost);

    /// <summary>The generator's adversarial loss on images with random latents.</summary>
    public const string RandomCost = nameof(RandomCost);

    /// <summary>The absolute difference between an image and its target, for each pixel and channel.</summary>
    public const string TargetDistance = nameof(TargetDistance);

    /// <summary>The KL divergence of encoded latents from the prior.</summary>
    public const string Divergence = nameof(Divergence);

    /// <summary>The loss of the first discriminator (D) on targets.</summary>
    public const string Real = nameof(Real);

    /// <summary>The loss of the first discriminator (D) on generated images.</summary>
    public const string Fake = nameof(Fake);

    /// <summary>The loss of the second discriminator (D2) on targets of other pairs.</summary>
    public const string OtherReal = nameof(OtherReal);

    /// <summary>The loss of the second discriminator (D2) on images with random latents.</summary>
    public const string RandomFake = nameof(RandomFake);

    public static IReadOnlyList<string> All { get; } =
    [EncodedCost, RandomCost, TargetDistance, Divergence, Real, Fake, OtherReal, RandomFake];
}
