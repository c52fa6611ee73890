using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation.Metrics;

namespace DivCo.Tasks.Evaluation;

/// <summary>Settings of an evaluation. Metrics can only be compared if they come from the same settings and data set.</summary>
public sealed record EvaluationSettings
{
    public const int MinSamples = EvaluationFields.MinSamples;
    public const int UsualSamples = 10_000;

    /// <summary>The features of this many images still fit into one array, with the longest features that are allowed.</summary>
    public const int MaxSamples = 100_000;

    /// <summary>Number of images to generate, and the maximum number of real images to compare them with.</summary>
    public int Samples { get; init; } = UsualSamples;

    /// <summary>Names of the metrics to compute, from <see cref="MetricNames.Evaluated"/>.</summary>
    public IReadOnlyCollection<string> Metrics { get; init; } = MetricNames.Evaluated;

    /// <summary>The network that computes features. Null to use the built-in features.</summary>
    public ModuleFile? FeatureNetwork { get; init; }

    /// <summary>The network for perceptual distances. Null to use the built-in features.</summary>
    public ModuleFile? PerceptualNetwork { get; init; }

    /// <summary>The real images whose features are compared with those of generated images.</summary>
    public Split Against { get; init; } = Split.Test;

    /// <summary>Seed of the latents and random choices. All trials must use the same seed, so that their metrics are comparable.</summary>
    public ulong Seed { get; init; }

    /// <summary>Largest number of bins for NDB and JSD.</summary>
    internal int MostBins { get; init; } = 100;

    internal bool WantsFeatures => Metrics.Any(metric => MinTestImages(metric) > 0);

    /// <summary>
    /// Returns the minimum number of real images for a metric of features. For example, metrics that use the k nearest neighbours of an image need
    /// k + 1 images. 0 for other metrics.
    /// </summary>
    public static int MinTestImages(string metric) =>
        metric switch
        {
            MetricNames.Frechet or MetricNames.FrechetError or MetricNames.Kernel or MetricNames.KernelError => 2,
            MetricNames.Precision or MetricNames.Recall => PrecisionRecall.Neighbours + 1,
            MetricNames.Density or MetricNames.Coverage => DensityCoverage.Neighbours + 1,
            _ => 0,
        };

    /// <summary>Returns the number of bins for so many images. With fewer than about 20 images in a bin, NDB's test would miss most differences.</summary>
    internal int CountBins(int images) => Math.Min(images, Math.Clamp(images / 20, 2, MostBins));

    internal bool Wants(params string[] metrics) => metrics.Any(Metrics.Contains);

    /// <exception cref="EvaluationException">A value is out of range. The message says what is allowed.</exception>
    internal void Check()
    {
        if (Samples is < MinSamples or > MaxSamples)
        {
            throw new EvaluationException($"samples is {Samples}; allowed: {MinSamples} to {MaxSamples}");
        }

        if (Metrics.Except(MetricNames.Evaluated).FirstOrDefault() is { } unknown)
        {
            throw new EvaluationException(
                $"metrics contains \"{unknown}\"; allowed: {string.Join(", ", MetricNames.Evaluated)}{NearestKey.Suggest(unknown, MetricNames.Evaluated)}"
            );
        }
    }
}
