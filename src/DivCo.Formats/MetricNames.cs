namespace DivCo.Formats;

/// <summary>Names of a trial's metrics. They are part of the API. A loop may use any name for its own values, so ask the trial's way first.</summary>
public static class MetricNames
{
    /// <summary>Start of the name of a loss or of one of its terms, such as loss_g.</summary>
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

    /// <summary>The R1 penalty, without its weight.</summary>
    public const string LossR1 = "loss_r1";

    /// <summary>Mean absolute distance between images and their targets, without its weight lambda_l1. Only for task paired.</summary>
    public const string LossL1 = "loss_l1";

    /// <summary>Divergence of encoded latents from N(0, I), without its weight lambda_kl. Only for task paired.</summary>
    public const string LossKl = "loss_kl";

    /// <summary>Start of the name of a network's gradient norm before clipping, such as grad_norm/G.</summary>
    public const string NormPrefix = "grad_norm/";

    /// <summary>Start of the name of a network's learning rate, such as lr/G.</summary>
    public const string RatePrefix = "lr/";

    /// <summary>Start of the name of a loop's loss scale, such as scale/train_step.</summary>
    public const string ScalePrefix = "scale/";

    /// <summary>Start of the name of the mean of a loss or a gradient norm since the last report, such as mean/loss_g.</summary>
    public const string MeanPrefix = "mean/";

    /// <summary>Start of the name of the maximum of a loss or a gradient norm since the last report, such as max/grad_norm/G.</summary>
    public const string MaxPrefix = "max/";

    /// <summary>Start of the name of the step that had such a maximum, such as max_step/loss_g.</summary>
    public const string MaxStepPrefix = "max_step/";

    /// <summary>Number of updates that the trial has skipped so far, because they weren't finite. Absent if there are none.</summary>
    public const string SkippedUpdates = "skipped_updates";

    /// <summary>Mean loss of a loop in the last tenth of the steps so far. It ranks trials that have no other metric.</summary>
    public const string RecentLoss = "recent_loss";

    /// <summary>Conditions per second: batch_size divided by the time of a step.</summary>
    public const string SamplesPerS = "samples_per_s";

    /// <summary>The default metric: <see cref="RealismGap"/> plus <see cref="FitGap"/>. For pairs, the first counts twice. Computed at checkpoints.</summary>
    public const string ImageDistance = "image_distance";

    /// <summary>Standard error of the image distance: how much it would change with other latents.</summary>
    public const string ImageDistanceError = ImageDistance + ErrorSuffix;

    /// <summary>Frechet distance between the features of a few generated and real images, divided by the variance of the real ones.</summary>
    public const string RealismGap = "realism_gap";

    /// <summary>Mismatch between images and their conditions. For pairs, it's an energy score. Left out if there are no conditions.</summary>
    public const string FitGap = "fit_gap";

    /// <summary>Distance between two samples of an input, divided by their distance from its target. 1 for the true distribution. Only for pairs.</summary>
    public const string SpreadRatio = "spread_ratio";

    /// <summary>Share of generated images that copy a training image. Only for small data sets.</summary>
    public const string CopiedShare = "copied_share";

    /// <summary>
    /// RMS pixel distance between two generated images of one class, averaged over the pairs of each class and over the
    /// classes. Computed at checkpoints.
    /// </summary>
    public const string Diversity = "diversity";

    /// <summary>
    /// Variance of each pixel over the generated images of one condition, averaged over the pixels. The metric is the value of the condition with the
    /// lowest variance. Computed at checkpoints, if samples are random.
    /// </summary>
    public const string SampleVariance = "sample_variance";

    /// <summary>Frechet distance (FID) between the features of real and generated images.</summary>
    public const string Frechet = "frechet_distance";

    public const string FrechetError = Frechet + ErrorSuffix;

    /// <summary>Kernel distance (KID) between the features of real and generated images.</summary>
    public const string Kernel = "kernel_distance";

    public const string KernelError = Kernel + ErrorSuffix;

    public const string Precision = "precision";

    public const string Recall = "recall";

    public const string Density = "density";

    public const string Coverage = "coverage";

    /// <summary>Mean perceptual distance between two images of the same condition.</summary>
    public const string Perceptual = "perceptual_diversity";

    /// <summary>Number of bins (clusters of training images) that have a significantly different share of the generated images.</summary>
    public const string DifferentBins = "ndb";

    /// <summary>Jensen-Shannon divergence between the distributions of training images and generated images over the bins.</summary>
    public const string Divergence = "jsd";

    /// <summary>Share of a condition's modes that appear in the generated images. Only for synthetic data sets.</summary>
    public const string ModeCoverage = "mode_coverage";

    /// <summary>Share of generated images that belong to a mode. Only for synthetic data sets.</summary>
    public const string ModeHits = "mode_hits";

    /// <summary>Mean L1 distance between a generated image and the target of its condition. Only for pairs.</summary>
    public const string TargetError = "l1_error";

    /// <summary>L1 distance between a target and the nearest of 20 images that are generated for its condition. Only for pairs.</summary>
    public const string NearestError = "l1_best_of_20";

    /// <summary>Ending that turns the name of a metric into the name of its standard error.</summary>
    public const string ErrorSuffix = "_error";

    /// <summary>All metrics from evaluations.</summary>
    public static IReadOnlyList<string> Evaluated { get; } =
    [
        Frechet,
        FrechetError,
        Kernel,
        KernelError,
        DifferentBins,
        Divergence,
        TargetError,
        NearestError,
        Precision,
        Recall,
        Density,
        Coverage,
        Perceptual,
        ModeCoverage,
        ModeHits,
    ];

    private static readonly string[] _summaryPrefixes = [MeanPrefix, MaxPrefix, MaxStepPrefix];

    private static readonly string[] _diagnosticPrefixes =
    [
        NormPrefix,
        RatePrefix,
        ScalePrefix,
        MeanPrefix,
        MaxPrefix,
        MaxStepPrefix,
    ];

    /// <summary>Returns true if higher values of a built-in metric are better.</summary>
    public static bool IsMaximized(string metric) =>
        metric
            is SamplesPerS
                or Diversity
                or SampleVariance
                or SpreadRatio
                or Precision
                or Recall
                or Density
                or Coverage
                or Perceptual
                or ModeCoverage
                or ModeHits;

    /// <summary>Returns true if a metric only shows how the training goes. Tables of trials leave it out.</summary>
    public static bool IsDiagnostic(string metric) =>
        Array.Exists(_diagnosticPrefixes, prefix => metric.StartsWith(prefix, StringComparison.Ordinal));

    /// <summary>Returns true if a metric is the mean, the maximum or its step of another one in a report. A loop's own mean/iou isn't.</summary>
    /// <param name="isReported">Returns true for the names in the report.</param>
    public static bool IsSummary(string metric, Func<string, bool> isReported) =>
        Array.Exists(_summaryPrefixes, prefix =>
            metric.StartsWith(prefix, StringComparison.Ordinal) && isReported(metric[prefix.Length..])
        );

    /// <summary>Returns true if a metric isn't a loss or a value of a loop, but comes from the training around them.</summary>
    public static bool IsAuxiliary(string metric) => metric is SamplesPerS or RecentLoss or SkippedUpdates;

    /// <summary>Returns true if a built-in task may report a metric of this name, so that none below <c>trial.metrics</c> can have it.</summary>
    public static bool IsReserved(string metric) =>
        IsLoss(metric) || IsAuxiliary(metric) || IsError(metric) || IsDiagnostic(metric);

    /// <summary>Returns true if a built-in task's metric comes from one batch of its training.</summary>
    public static bool IsLoss(string metric) => metric.StartsWith(LossPrefix, StringComparison.Ordinal);

    /// <summary>Returns true if only evaluated checkpoints have the metric.</summary>
    public static bool IsEvaluated(string metric) => Evaluated.Contains(metric);

    /// <summary>Returns true if a metric is the standard error of another one.</summary>
    public static bool IsError(string metric) => metric is ImageDistanceError or FrechetError or KernelError;
}
