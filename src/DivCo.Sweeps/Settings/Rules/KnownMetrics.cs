using DivCo.Api.V1;
using static DivCo.Formats.MetricNames;

namespace DivCo.Sweeps.Settings;

/// <summary>All metrics of a trial: those of <see cref="Formats.MetricNames"/>, and those that objectives declare.</summary>
public static class KnownMetrics
{
    /// <summary>Terms of the generator loss that make images of one condition differ.</summary>
    public static IReadOnlyList<string> DiversityTerms { get; } =
    [.. Objectives.All.Select(objective => objective.Metric)];

    public static IReadOnlyList<string> All { get; } =
    [
        LossD,
        LossG,
        LossR1,
        LossAdv,
        .. DiversityTerms,
        LossL1,
        LossCycle,
        LossKl,
        SamplesPerS,
        ImageDistance,
        ImageDistanceError,
        RealismGap,
        FitGap,
        SpreadRatio,
        CopiedShare,
        Diversity,
        SampleVariance,
        .. Evaluated,
    ];

    /// <summary>Returns each name once, in the order of <see cref="All"/>. Other names follow alphabetically.</summary>
    public static string[] Sort(IEnumerable<string> names)
    {
        var given = names.ToHashSet();
        return [.. All.Where(given.Contains), .. given.Except(All).Order(StringComparer.Ordinal)];
    }

    /// <summary>Describes a metric of a sweep.</summary>
    public static string Describe(string metric, SweepSpec? sweep) =>
        sweep is null ? Describe(metric) : TrainingWay.Of(sweep).DescribeMetric(metric);

    /// <summary>Describes a metric in words. Empty if the metric is unknown.</summary>
    public static string Describe(string metric) =>
        metric switch
        {
            LossD => "loss of the discriminator",
            LossG => "loss of the generator: the adversarial loss plus each other loss term times its weight",
            LossAdv => "adversarial part of the generator's loss",
            LossR1 => "R1 penalty on the discriminator's gradient at real images, without its weight",
            LossL1 => "distance between images and their targets",
            LossCycle => "distance between images and their translations there and back",
            LossKl => "divergence of encoded latents from the normal distribution",
            RecentLoss => "the mean training loss in the last tenth of the steps; of several losses, the first one",
            SkippedUpdates => "number of updates that the trial has skipped because of a NaN or an infinity",
            SamplesPerS => "conditions that a trial trains on per second",
            ImageDistance =>
                $"{RealismGap} (do the images look real?) plus {FitGap} (do they fit their class or input?); for pairs, {RealismGap} counts twice",
            RealismGap => "feature distance between generated and real images; other real images get more than 0 too",
            FitGap =>
                "mismatch between images and their class or input; for pairs, too little or too much variety counts too",
            SpreadRatio =>
                "distance between samples of one input, divided by their distance from its target: 1 for the right variety, 0 for none",
            CopiedShare =>
                "share of generated images that copy a training image; only for at most 1,000 training images",
            _ when IsError(metric) =>
                $"standard error of {metric[..^ErrorSuffix.Length]}: how much it would change with other latents",
            Diversity => "pixel difference between images of one condition; it doesn't measure their quality",
            SampleVariance => "variance of pixels between images of one condition; the lowest value of all conditions",
            Frechet => "feature distance between generated and real images (FID): quality and variety in one number",
            Kernel => "feature distance between generated and real images (KID), reliable with few images",
            DifferentBins => "number of bins, out of at most 100, that generated and real images fill differently",
            Formats.MetricNames.Divergence =>
                "Jensen-Shannon divergence between generated and real images over the bins of ndb",
            Formats.MetricNames.Precision => "share of generated images that look real",
            Recall => "share of real images that the generator can reproduce",
            Density => "closeness of generated to real images; about 1 for real images",
            Coverage => "share of real images with a generated image nearby",
            Perceptual =>
                "perceptual difference between images of one condition (LPIPS); a higher value than for real images isn't better",
            ModeCoverage => "share of a condition's modes that appear in the images",
            ModeHits => "share of images that belong to a mode",
            TargetError => "distance between an image and its target",
            NearestError =>
                "distance between the target and the nearest of 20 images; low only if the images vary as the targets do",
            _ => Objectives.All.FirstOrDefault(objective => objective.Metric == metric)?.MetricHelp ?? "",
        };
}
