namespace DivCo.Sweeps.Settings;

/// <summary>The losses with which a built-in task can fight mode collapse.</summary>
public static class Objectives
{
    public static Objective Contrastive { get; } =
        new("divco")
        {
            Weight = "lambda_contra",
            WeightHelp = "Weight of the contrastive loss, introduced by DivCo.",
            OtherNames =
            [
                "lambda",
                "lambda_c",
                "lambda_con",
                "lambda_contrast",
                "lambda_contrastive",
                "lambda_divco",
                "contra",
                "contra_weight",
                "contrastive_weight",
            ],
            Paired = 0.3,
            Metric = "loss_contra",
            MetricHelp =
                "contrastive loss: ln(negatives + 1) if images don't depend on their latents, lower if they do",
        };

    public static Objective ModeSeeking { get; } =
        new("mode_seeking")
        {
            Weight = "lambda_ms",
            WeightHelp =
                "Weight of the mode-seeking loss, the distance between images divided by the distance between their latents.",
            Paired = 0.01,
            Metric = "loss_ms",
            MetricHelp = "mode-seeking loss: lower if images of different latents differ more",
            ComparesCodes = true,
        };

    public static Objective LatentRegression { get; } =
        new("latent_regression")
        {
            Weight = "lambda_z",
            WeightHelp =
                "Weight of the latent regression loss, the error of the latent that is recovered from an image.",
            Default = 0.5,
            Unpaired = 10,
            Metric = "loss_latent",
            MetricHelp = "error of a latent that is recovered from its image",
            EstimatesLatents = true,
        };

    /// <summary>All objectives, in the order in which their terms are added. Another order rounds differently, and so changes the weights.</summary>
    public static IReadOnlyList<Objective> All { get; } = [Contrastive, ModeSeeking, LatentRegression];
}
