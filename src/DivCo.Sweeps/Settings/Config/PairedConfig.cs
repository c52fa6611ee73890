namespace DivCo.Sweeps.Settings;

/// <summary>Settings of the paired task. <see cref="UnpairedConfig"/> shares them.</summary>
public sealed record PairedConfig
{
    [Setting(
        "encoder",
        "Network whose features the contrastive loss compares; paired: generator or vae, unpaired: content or attribute.",
        Values = ["generator", "vae", "content", "attribute"],
        DefaultFrom = nameof(EncoderDefault),
        When = nameof(FieldConditions.ImageEncoder),
        OtherNames = ["e"]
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
        OtherNames = ["lambda_opt", "l1_weight", "lambda_cycle", "lambda_cyc"]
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
        OtherNames = ["kl_weight"]
    )]
    public required double LambdaKl { get; init; }

    internal static FieldDefault EncoderDefault =>
        new("vae, pix2pix: generator; unpaired: content")
        {
            OfTrial = trial =>
                trial switch
                {
                    { Task: TaskKinds.Unpaired } => "content",
                    _ when FieldConditions.IsPix2Pix(trial) => "generator",
                    _ => "vae",
                },
        };
}
