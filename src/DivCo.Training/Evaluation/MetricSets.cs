using DivCo.Training.Data;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation;

/// <summary>Calculation of the metrics from the values that were computed for all images.</summary>
internal static class MetricSets
{
    private const int Blocks = 10; // number of blocks for the standard error of the kernel distance

    /// <summary>Computes the requested metrics.</summary>
    /// <param name="real">Statistics of the real images, for each direction of translation.</param>
    /// <param name="images">The evaluated images, and the calls that generated them.</param>
    /// <param name="results">The result of each call, in the order of <see cref="GeneratedImages.Calls"/>. They are read once, and not kept.</param>
    public static IReadOnlyList<MetricSet> Compute(
        EvaluationSettings settings,
        EvaluationNets nets,
        IReadOnlyList<RealStatistics> real,
        GeneratedImages images,
        IEnumerable<byte[]> results,
        BatchRunner runner
    )
    {
        var shape = images.Shape;
        var sampled = images.Calls.Where(call => !call.IsPairs).ToLookup(images.TargetOf, call => call.Chunk.Rows);
        var generated = real.Select((target, i) => new Samples(sampled[i].Sum() * shape.Features, target.Bins))
            .ToList();
        List<ConditionValues> conditions = [];
        foreach (var (call, result) in images.Calls.Zip(results))
        {
            if (call.IsPairs)
            {
                conditions.Add(EvaluationCall.DecodePairs(result, shape));
            }
            else
            {
                generated[images.TargetOf(call)].Add(call.DecodeImages(result, shape));
            }
        }

        var leftOut = FindMissing(settings, real);
        var ofEach = $"{conditions.Count} conditions, {EvaluationPlan.PairImages}";
        var sets = new List<MetricSet>();
        if (nets.Features is { } net)
        {
            Add(
                net.Name,
                $"{Counts(real.Select(target => target.Features!.Count))} images of the test split",
                Means(
                    real.Zip(generated, (target, samples) =>
                        OfFeatures(settings, target, new FeatureRows(samples.Features, net.Length), runner)
                    )
                )
            );
        }

        if (shape.HasDistances)
        {
            Add(
                nets.Perceptual!.Name,
                $"{ofEach} random pairs of {EvaluationPlan.PairImages} images each",
                [(EvaluationMetrics.Perceptual, conditions.Average(condition => condition.Distances.Average()))]
            );
        }

        if (shape.HasErrors)
        {
            Add(
                "pixels",
                $"the targets of {ofEach} images each",
                [
                    (EvaluationMetrics.TargetError, conditions.Average(condition => condition.Errors.Average())),
                    (
                        EvaluationMetrics.NearestError,
                        conditions.Average(condition => condition.Errors.Take(EvaluationPlan.NearestOf).Min())
                    ),
                ]
            );
        }

        if (shape.HasGreys)
        {
            Add(
                "pixels",
                $"the {Fills.Greys} fillings of {ofEach} images each",
                [
                    (
                        EvaluationMetrics.Modes,
                        conditions.Average(condition =>
                            (double)condition.Greys.Where(grey => grey >= 0).Distinct().Count() / Fills.Greys
                        )
                    ),
                    (
                        EvaluationMetrics.ModeHits,
                        conditions.Average(condition =>
                            (double)condition.Greys.Count(grey => grey >= 0) / condition.Greys.Length
                        )
                    ),
                ]
            );
        }

        if (shape.Pixels > 0)
        {
            Add(
                "pixels",
                $"{real[0].Bins!.TrainingCounts.Length} bins of {Counts(real.Select(target => target.Bins!.TrainingCounts.Sum()))} training images",
                Means(real.Zip(generated, (target, samples) => OfBins(target.Bins!, samples.Bins)))
            );
        }

        if (shape.HasModes)
        {
            var hits = generated[0].ModeHits;
            var total = images.Conditions * Modes.ModesPerClass;
            Add(
                "pixels",
                $"the {total} known modes",
                [
                    (EvaluationMetrics.Modes, (double)hits.Where(hit => hit >= 0).Distinct().Count() / total),
                    (EvaluationMetrics.ModeHits, (double)hits.Count(hit => hit >= 0) / hits.Count),
                ]
            );
        }

        return sets;

        void Add(string net, string against, IEnumerable<(string Name, double Value)> figures)
        {
            var wanted = figures
                .Where(figure => settings.Wants(figure.Name) && !leftOut.ContainsKey(figure.Name))
                .ToDictionary(figure => figure.Name, figure => figure.Value);
            if (wanted.Count > 0)
            {
                sets.Add(
                    new MetricSet(net, against, new SortedDictionary<string, double>(wanted, StringComparer.Ordinal))
                );
            }
        }
    }

    /// <summary>Returns the requested metrics that can't be computed because there are too few test images, each with a message for users.</summary>
    public static IReadOnlyDictionary<string, string> FindMissing(
        EvaluationSettings settings,
        IReadOnlyList<RealStatistics> real
    )
    {
        var images = real.Min(target => target.Features?.Count ?? int.MaxValue);
        return EvaluationMetrics
            .FeatureMetrics.Where(metric => settings.Wants(metric) && images < EvaluationMetrics.MinTestImages(metric))
            .ToDictionary(
                metric => metric,
                metric => $"needs {EvaluationMetrics.MinTestImages(metric)} test images, found {images}"
            );
    }

    /// <summary>Formats the numbers of images for all directions of translation.</summary>
    private static string Counts(IEnumerable<int> ofTargets) => string.Join(" and ", ofTargets);

    /// <summary>Averages each metric over the directions of translation.</summary>
    private static IEnumerable<(string Name, double Value)> Means(
        IEnumerable<IEnumerable<(string Name, double Value)>> ofTargets
    ) =>
        ofTargets
            .SelectMany(figures => figures)
            .GroupBy(figure => figure.Name)
            .Select(figure => (figure.Key, figure.Average(target => target.Value)));

    private static IEnumerable<(string Name, double Value)> OfBins(SampleBins bins, List<int> assigned)
    {
        var counts = bins.Count(assigned);
        return
        [
            (EvaluationMetrics.DifferentBins, BinCounts.StatisticallyDifferent(bins.TrainingCounts, counts)),
            (EvaluationMetrics.Divergence, BinCounts.JensenShannonDivergence(bins.TrainingCounts, counts)),
        ];
    }

    private static IEnumerable<(string Name, double Value)> OfFeatures(
        EvaluationSettings settings,
        RealStatistics real,
        FeatureRows generated,
        BatchRunner runner
    )
    {
        var features = real.Features!;
        if (real.Gaussian is { } gaussian)
        {
            yield return (EvaluationMetrics.Frechet, FrechetDistance.Compute(gaussian, Gaussian.Fit(generated)));
        }

        if (
            settings.Wants(EvaluationMetrics.Kernel, EvaluationMetrics.KernelError)
            && features.Count >= EvaluationMetrics.MinTestImages(EvaluationMetrics.Kernel)
        )
        {
            var block = Math.Clamp(Math.Min(features.Count, generated.Count) / Blocks, 2, KernelDistance.BlockSize);
            var kernel = KernelDistance.Compute(features, generated, settings.Seed, block);
            yield return (EvaluationMetrics.Kernel, kernel.Mean);
            yield return (EvaluationMetrics.KernelError, kernel.StandardError);
        }

        if (real.Near is { } near)
        {
            var precisionRecall = PrecisionRecall.Compute(
                near,
                Neighbourhoods.Fit(generated, PrecisionRecall.Neighbours, runner),
                runner
            );
            yield return (EvaluationMetrics.Precision, precisionRecall.Precision);
            yield return (EvaluationMetrics.Recall, precisionRecall.Recall);
        }

        if (real.Wide is { } wide)
        {
            var densityCoverage = DensityCoverage.Compute(wide, generated, DensityCoverage.Neighbours, runner);
            yield return (EvaluationMetrics.Density, densityCoverage.Density);
            yield return (EvaluationMetrics.Coverage, densityCoverage.Coverage);
        }
    }

    /// <summary>All that the metrics keep of the generated images that are compared with the same real ones.</summary>
    /// <param name="features">Number of features of all images together.</param>
    private sealed class Samples(int features, SampleBins? bins)
    {
        private int _filled;

        public float[] Features { get; } = new float[features];

        public List<int> Bins { get; } = [];

        public List<int> ModeHits { get; } = [];

        public void Add(ImageValues values)
        {
            values.Features.CopyTo(Features, _filled);
            _filled += values.Features.Length;
            Bins.AddRange(bins?.Assign(new FeatureRows(values.Pixels, bins.Length)) ?? []);
            ModeHits.AddRange(values.ModeHits);
        }
    }
}

/// <summary>Metrics that were computed with the same network, or directly from pixels.</summary>
/// <param name="Net">Name of the network that computed the features, or "pixels". Metrics can't be interpreted without it.</param>
/// <param name="Against">Description of the data that the generated images were compared with.</param>
/// <param name="Metrics">Values by the names in <see cref="EvaluationMetrics"/>.</param>
public sealed record MetricSet(string Net, string Against, IReadOnlyDictionary<string, double> Metrics);

/// <summary>Public names of the metrics of an evaluation.</summary>
public static class EvaluationMetrics
{
    /// <summary>Frechet distance (FID) between the features of real and generated images. Lower is better.</summary>
    public const string Frechet = "frechet_distance";

    /// <summary>Kernel distance (KID) between the features of real and generated images. Lower is better.</summary>
    public const string Kernel = "kernel_distance";

    /// <summary>Standard error of the kernel distance.</summary>
    public const string KernelError = "kernel_distance_error";

    public const string Precision = "precision";

    public const string Recall = "recall";

    public const string Density = "density";

    public const string Coverage = "coverage";

    /// <summary>Mean perceptual distance between two images of the same condition. Higher is more diverse.</summary>
    public const string Perceptual = "perceptual_diversity";

    /// <summary>
    /// Number of bins that have a significantly higher or lower share of the generated images than of the training images. A bin is a cluster of
    /// similar training images. Lower is better.
    /// </summary>
    public const string DifferentBins = "ndb";

    /// <summary>
    /// Jensen-Shannon divergence between two distributions over the bins: that of the training images and that of the generated images. Lower is
    /// better.
    /// </summary>
    public const string Divergence = "jsd";

    /// <summary>Share of a condition's modes that were generated at least once. Only for synthetic data sets.</summary>
    public const string Modes = "mode_coverage";

    /// <summary>Share of generated images that show a mode of their condition. Only for synthetic data sets.</summary>
    public const string ModeHits = "mode_hits";

    /// <summary>Mean L1 distance between a generated image and the target image of its pair. Lower is better.</summary>
    public const string TargetError = "l1_error";

    /// <summary>
    /// Like <see cref="TargetError"/>, but only the best of 20 images generated for each input counts. The value only falls if the images vary in the
    /// same way as the targets. Lower is better.
    /// </summary>
    public const string NearestError = "l1_best_of_20";

    /// <summary>Metrics that need the features of a network.</summary>
    public static IReadOnlyList<string> FeatureMetrics { get; } =
    [Frechet, Kernel, KernelError, Precision, Recall, Density, Coverage];

    /// <summary>Metrics that only need pixels.</summary>
    public static IReadOnlyList<string> PixelMetrics { get; } =
    [DifferentBins, Divergence, Modes, ModeHits, TargetError, NearestError];

    /// <summary>
    /// Returns the minimum number of test images for a metric. For example, metrics that use the k nearest neighbours of an image need k + 1 images.
    /// </summary>
    public static int MinTestImages(string metric) =>
        metric switch
        {
            Frechet or Kernel or KernelError => 2,
            Precision or Recall => PrecisionRecall.Neighbours + 1,
            Density or Coverage => DensityCoverage.Neighbours + 1,
            _ => 0,
        };

    /// <summary>
    /// All metrics. <see cref="Modes"/> and <see cref="ModeHits"/> exist only for synthetic data sets, <see cref="TargetError"/> and
    /// <see cref="NearestError"/> only for pairs.
    /// </summary>
    public static IReadOnlyList<string> All { get; } = [.. FeatureMetrics, Perceptual, .. PixelMetrics];
}
