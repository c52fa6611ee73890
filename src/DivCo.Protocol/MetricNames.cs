using System.Globalization;

namespace DivCo.Protocol;

/// <summary>Names of a trial's metrics. They are part of the API.</summary>
public static class MetricNames
{
    /// <summary>Version of the metrics. Raise it if a metric of the same weights gets another value, so that no trial reuses the old values.</summary>
    public const int Version = 2;

    /// <summary>Start of the name of every loss, and of no other metric.</summary>
    public const string LossPrefix = "loss_";

    /// <summary>Discriminator loss of the step.</summary>
    public const string LossD = "loss_d";

    /// <summary>Generator loss of the step: the adversarial term plus each other term times its weight.</summary>
    public const string LossG = "loss_g";

    /// <summary>Adversarial part of the generator loss.</summary>
    public const string LossAdv = "loss_adv";

    /// <summary>Contrastive part of the generator loss, without its weight lambda_contra.</summary>
    public const string LossContra = "loss_contra";

    /// <summary>Mean absolute distance between images and their translations there and back, without its weight. Only for task unpaired.</summary>
    public const string LossCycle = "loss_cycle";

    /// <summary>The same for their translations to their own domain.</summary>
    public const string LossIdentity = "loss_identity";

    /// <summary>The R1 penalty, without its weight.</summary>
    public const string LossR1 = "loss_r1";

    /// <summary>The gradient penalty of WGAN-GP, without its weight.</summary>
    public const string LossGp = "loss_gp";

    /// <summary>Mean absolute distance between images and their targets, without its weight lambda_l1. Only for task paired.</summary>
    public const string LossL1 = "loss_l1";

    /// <summary>Divergence of encoded latents from N(0, I), without its weight lambda_kl. Only for task paired.</summary>
    public const string LossKl = "loss_kl";

    /// <summary>Conditions per second: batch_size divided by the time of a step.</summary>
    public const string SamplesPerS = "samples_per_s";

    /// <summary>Energy distance between the pixels of generated images and of training images, computed at checkpoints.</summary>
    public const string EnergyDistance = "energy_distance";

    /// <summary>
    /// RMS pixel distance between two generated images of one class, averaged over the pairs of each class and over the
    /// classes. Computed at checkpoints.
    /// </summary>
    public const string Diversity = "diversity";

    /// <summary>
    /// Variance of each pixel over the generated images of one condition, averaged over the pixels. The metric is the value of the condition with the
    /// lowest variance. Computed at checkpoints.
    /// </summary>
    public const string SampleVariance = "sample_variance";

    /// <summary>Metrics from evaluations for which lower values are better.</summary>
    public static IReadOnlyList<string> EvaluatedLower { get; } =
    ["frechet_distance", "kernel_distance", "kernel_distance_error", "ndb", "jsd", TargetError, NearestError];

    /// <summary>Metrics from evaluations for which higher values are better.</summary>
    public static IReadOnlyList<string> EvaluatedHigher { get; } =
    ["precision", "recall", "density", "coverage", "perceptual_diversity", ModeCoverage, ModeHits];

    /// <summary>Share of a condition's modes that appear in the generated images. Only for synthetic data sets.</summary>
    public const string ModeCoverage = "mode_coverage";

    /// <summary>Share of generated images that belong to a mode. Only for synthetic data sets.</summary>
    public const string ModeHits = "mode_hits";

    /// <summary>Mean L1 distance between a generated image and the target of its condition. Only for task paired.</summary>
    public const string TargetError = "l1_error";

    /// <summary>L1 distance between a target and the nearest of 20 images that are generated for its condition. Only for task paired.</summary>
    public const string NearestError = "l1_best_of_20";

    /// <summary>Metrics from evaluations that need only pixels, so they also exist with evaluation.features: none.</summary>
    public static IReadOnlyList<string> EvaluatedWithoutNet { get; } =
    ["ndb", "jsd", ModeCoverage, ModeHits, TargetError, NearestError];

    private static readonly Dictionary<string, string> _elsewhere = new()
    {
        ["fid"] = "frechet_distance",
        ["fid_score"] = "frechet_distance",
        ["frechet_inception_distance"] = "frechet_distance",
        ["kid"] = "kernel_distance",
        ["lpips"] = "perceptual_diversity",
        ["l1"] = TargetError,
        ["loss"] = LossG,
        ["g_loss"] = LossG,
        ["d_loss"] = LossD,
    };

    /// <summary>Returns our name for a metric that has another name in other tools, such as FID. Null if the name is unknown.</summary>
    public static string? FindByOtherName(string name) => _elsewhere.GetValueOrDefault(name.ToLowerInvariant());

    /// <summary>Returns the heading of a metric's column. Energy distance has an arrow, because lower is better.</summary>
    public static string Heading(string metric) => metric == EnergyDistance ? "Energy distance \u2193" : metric;

    /// <summary>
    /// Returns a text with the energy distance of real images, for comparison. Null for other metrics. Also null for task
    /// paired, where the best possible value is unknown.
    /// </summary>
    public static string? RealImages(string metric, string task) =>
        metric == EnergyDistance && task != "paired" ? "real images 0.00" : null;

    /// <summary>
    /// Returns a warning about a weakness of a metric. Show it wherever users choose a model by this metric. Null if there is no warning.
    /// </summary>
    public static string? Caveat(string metric) =>
        metric == EnergyDistance
            ? "Blur hardly affects the energy distance, because it compares images at 32 x 32 pixels: check the pictures, or choose by frechet_distance if you have test images."
            : null;

    /// <summary>Formats an energy distance with two decimals, because the third one is noise.</summary>
    public static string FormatEnergyDistance(double value)
    {
        var rounded = Math.Round(value, 2, MidpointRounding.AwayFromZero);
        return (rounded + 0.0).ToString("0.00", CultureInfo.InvariantCulture); // adding 0 turns -0 into 0
    }

    /// <summary>Returns true if only evaluated checkpoints have the metric.</summary>
    public static bool IsEvaluated(string metric) =>
        EvaluatedLower.Contains(metric) || EvaluatedHigher.Contains(metric);
}
