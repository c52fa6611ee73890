using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>Settings that only the unpaired task has.</summary>
public sealed record UnpairedConfig
{
    [Setting(
        "reconstruction",
        "Reconstruct images from content and attributes that were swapped between two images (DRIT), or only from their translation.",
        Default = "cross_cycle",
        When = nameof(FieldConditions.Domains)
    )]
    public required Reconstruction Reconstruction { get; init; }

    /// <summary>The network whose features the contrastive term compares.</summary>
    public required UnpairedEncoder Encoder { get; init; }

    /// <summary>
    /// Number of times that a step updates the content discriminator. 0 if there is no content discriminator. The last of these updates uses the
    /// images that the step translates; each earlier one uses images of its own.
    /// </summary>
    [Setting(
        "content_updates",
        "Updates of the content discriminator per step.",
        Min = 1,
        Max = 100,
        Default = 3,
        When = nameof(FieldConditions.CrossCycle)
    )]
    public required int ContentUpdates { get; init; }

    /// <summary>Weight of the mean absolute distance between an image and its reconstruction.</summary>
    public required double LambdaL1 { get; init; }

    /// <summary>
    /// Weight of two terms that keep the encoders' outputs small. One is the KL divergence between N(0, I) and the distribution of encoded
    /// attributes, summed over the elements and averaged over the batch. The other is the mean square of the encoded contents.
    /// </summary>
    public required double LambdaKl { get; init; }

    /// <summary>True if the task has DRIT's attribute encoder and content discriminator, and reconstructs images with them.</summary>
    public bool EncodesAttributes =>
        Reconstruction switch
        {
            Reconstruction.CrossCycle => true,
            Reconstruction.Cycle => false,
        };

    internal static UnpairedConfig Parse(TrialSpec trial) =>
        TrialSettings.Read<UnpairedConfig>(trial) with
        {
            Encoder = Choice.Parse<UnpairedEncoder>(trial.Encoder),
            LambdaL1 = trial.LambdaL1,
            LambdaKl = trial.LambdaKl,
        };
}
