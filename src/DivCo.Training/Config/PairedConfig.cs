using DivCo.Training.Rules;
using TaskNames = DivCo.Training.Rules.Tasks;

namespace DivCo.Training.Config;

/// <summary>Settings of the paired task. <see cref="UnpairedConfig"/> shares the last three.</summary>
public sealed record PairedConfig
{
    [Setting(
        "model.architecture",
        "BicycleGAN, which encodes images into latents, or pix2pix, which doesn't.",
        Values = ["bicycle_gan", "pix2pix"],
        Default = "bicycle_gan",
        When = nameof(FieldConditions.BuiltInPairNetworks)
    )]
    public required PairedArchitecture Architecture { get; init; }

    [Setting(
        "encoder",
        "Network whose features the contrastive term compares; paired: generator or vae, unpaired: content or attribute.",
        Values = ["generator", "vae", "content", "attribute"],
        DefaultFrom = nameof(EncoderDefault),
        When = nameof(FieldConditions.ImageEncoder)
    )]
    public required PairedEncoder Encoder { get; init; }

    /// <summary>Weight of the mean absolute distance between an image and its target.</summary>
    [Setting(
        "lambda_l1",
        "Weight of the L1 distance between an image and its target (paired) or its reconstruction (unpaired).",
        Min = 0,
        Max = 1_000_000,
        Default = 10.0,
        When = nameof(FieldConditions.Images),
        MayChange = true,
        OtherNames = ["l1_weight", "lambda_cycle", "lambda_cyc"]
    )]
    public required double LambdaL1 { get; init; }

    /// <summary>
    /// Weight of the KL divergence between the distribution of encoded latents and N(0, I). The divergence is summed over the elements of the latent,
    /// and averaged over the batch.
    /// </summary>
    [Setting(
        "lambda_kl",
        "Weight of the divergence between encoded latents and the normal distribution.",
        Min = 0,
        Max = 1_000_000,
        Default = 0.01,
        When = nameof(FieldConditions.LatentEncoder),
        MayChange = true,
        OtherNames = ["kl_weight"]
    )]
    public required double LambdaKl { get; init; }

    internal static FieldDefault EncoderDefault =>
        new("vae, pix2pix: generator; unpaired: content")
        {
            OfTrial = trial =>
                trial switch
                {
                    { Task: TaskNames.Unpaired } => "content",
                    _ when FieldConditions.IsPix2Pix(trial) => "generator",
                    _ => "vae",
                },
        };
}

/// <summary>The networks that the paired task trains.</summary>
public enum PairedArchitecture
{
    /// <summary>A generator, an encoder of target images, and two image discriminators (Zhu et al., NeurIPS 2017).</summary>
    BicycleGan,

    /// <summary>
    /// A generator and one discriminator that sees each condition with its image (Isola et al., CVPR 2017). The generator is deterministic if the
    /// latent has no elements.
    /// </summary>
    Pix2Pix,
}

/// <summary>
/// The features by which the contrastive term of the paired task compares images. The network that computes them gets no gradient from this term.
/// </summary>
public enum PairedEncoder
{
    /// <summary>Features from the downsampling path of the generator, with latent 0.</summary>
    Generator,

    /// <summary>The mean latent that BicycleGAN's encoder returns for an image.</summary>
    Vae,
}
