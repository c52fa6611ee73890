using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation.Metrics;

namespace DivCo.Tasks.Evaluation;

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
        var sampled = images.Calls.Where(call => !call.IsPairs).ToLookup(images.GetDirection, call => call.Rows);
        var generated = real.Select((target, i) => new Samples(sampled[i].Sum() * shape.Features, target.Bins))
            .ToList();
        foreach (var (call, result) in images.Calls.Zip(results))
        {
            if (call.IsPairs)
            {
                generated[images.GetDirection(call)].Conditions.Add(call.DecodePairs(result, shape));
            }
            else
            {
                generated[images.GetDirection(call)].Add(call.DecodeImages(result, shape));
            }
        }

        settings = settings with { Metrics = [.. settings.Metrics.Except(FindMissing(settings, real).Keys)] };
        var directions = real.Zip(generated, (target, samples) =>
                Compare(settings, nets, target, images, samples, runner)
            )
            .ToList();
        return directions is [var toB, var toA]
            ?
            [
                .. toB.Zip(toA, Average),
                .. toB.Select(set => set with { Direction = "AtoB" }),
                .. toA.Select(set => set with { Direction = "BtoA" }),
            ]
            : directions[0];
    }

    /// <summary>Returns the requested metrics that can't be computed because there are too few test images, each with a message for users.</summary>
    public static IReadOnlyDictionary<string, string> FindMissing(
        EvaluationSettings settings,
        IReadOnlyList<RealStatistics> real
    )
    {
        var images = real.Min(target => target.Features?.Count ?? int.MaxValue);
        var split = settings.Against == Split.Train ? "training" : "validation";
        return MetricNames
            .Evaluated.Where(metric => settings.Wants(metric) && images < EvaluationSettings.MinTestImages(metric))
            .ToDictionary(
                metric => metric,
                metric => $"needs {EvaluationSettings.MinTestImages(metric)} {split} images, found {images}"
            );
    }

    /// <summary>Computes the metrics of one direction of translation, or all of them if there is only one.</summary>
    private static List<MetricSet> Compare(
        EvaluationSettings settings,
        EvaluationNets nets,
        RealStatistics real,
        GeneratedImages images,
        Samples generated,
        BatchRunner runner
    )
    {
        var shape = images.Shape;
        var conditions = generated.Conditions;
        var ofEach = $"a sample of {conditions.Count} conditions, {images.ConditionImages}";
        var sets = new List<MetricSet>();
        if (nets.Features is { } net)
        {
            var features = new FeatureRows(generated.Features, net.Length);
            Add(net.Name, $"{real.Features!.Count} real images", OfFeatures(settings, real, features, runner));
        }

        if (shape.HasDistances)
        {
            Add(
                nets.Perceptual!.Name,
                $"{ofEach} random pairs of {images.PairImages} images each",
                [(MetricNames.Perceptual, conditions.Average(condition => condition.Distances.Average()))]
            );
        }

        if (shape.HasErrors)
        {
            Add(
                "pixels",
                $"the targets of {ofEach} images each",
                [
                    (MetricNames.TargetError, conditions.Average(condition => condition.Errors.Average())),
                    (
                        MetricNames.NearestError,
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
                        MetricNames.ModeCoverage,
                        conditions.Average(condition =>
                            (double)condition.Greys.Where(grey => grey >= 0).Distinct().Count() / Fills.Greys
                        )
                    ),
                    (
                        MetricNames.ModeHits,
                        conditions.Average(condition =>
                            (double)condition.Greys.Count(grey => grey >= 0) / condition.Greys.Length
                        )
                    ),
                ]
            );
        }

        if (real.Bins is { TrainingCounts: var expected } bins)
        {
            var counts = bins.Count(generated.Bins);
            Add(
                "pixels",
                $"{expected.Length} bins of {expected.Sum()} real images",
                [
                    (MetricNames.DifferentBins, BinCounts.StatisticallyDifferent(expected, counts)),
                    (MetricNames.Divergence, BinCounts.JensenShannonDivergence(expected, counts)),
                ]
            );
        }

        if (shape.HasModes)
        {
            var hits = generated.ModeHits;
            var total = images.Test.Classes!.Classes * Modes.ModesPerClass;
            Add(
                "pixels",
                $"the {total} known modes",
                [
                    (MetricNames.ModeCoverage, (double)hits.Where(hit => hit >= 0).Distinct().Count() / total),
                    (MetricNames.ModeHits, (double)hits.Count(hit => hit >= 0) / hits.Count),
                ]
            );
        }

        return sets;

        void Add(string net, string against, IEnumerable<(string Name, double Value)> figures)
        {
            var wanted = figures.Where(figure => settings.Wants(figure.Name)).ToDictionary();
            if (wanted.Count > 0)
            {
                sets.Add(
                    new MetricSet(net, against, new SortedDictionary<string, double>(wanted, StringComparer.Ordinal))
                );
            }
        }
    }

    /// <summary>Averages each metric over the two directions of translation. Their errors are independent.</summary>
    private static MetricSet Average(MetricSet one, MetricSet other)
    {
        var means = new SortedDictionary<string, double>(StringComparer.Ordinal);
        foreach (var (name, value) in one.Metrics)
        {
            var second = other.Metrics[name];
            means[name] = (MetricNames.IsError(name) ? double.Hypot(value, second) : value + second) / 2;
        }

        return new MetricSet(one.Net, "both domains (the mean of both directions)", means);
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
            var distance = FrechetDistance.Measure(gaussian, generated);
            yield return (MetricNames.Frechet, distance.Value);
            yield return (MetricNames.FrechetError, distance.Error);
        }

        if (settings.Wants(MetricNames.Kernel, MetricNames.KernelError))
        {
            var block = Math.Clamp(Math.Min(features.Count, generated.Count) / Blocks, 2, KernelDistance.BlockSize);
            var kernel = KernelDistance.Compute(features, generated, settings.Seed, block);
            yield return (MetricNames.Kernel, kernel.Value);
            yield return (MetricNames.KernelError, kernel.Error);
        }

        if (real.Near is { } near)
        {
            var precisionRecall = PrecisionRecall.Compute(
                near,
                Neighbourhoods.Fit(generated, PrecisionRecall.Neighbours, runner),
                runner
            );
            yield return (MetricNames.Precision, precisionRecall.Precision);
            yield return (MetricNames.Recall, precisionRecall.Recall);
        }

        if (real.Wide is { } wide)
        {
            var densityCoverage = DensityCoverage.Compute(wide, generated, DensityCoverage.Neighbours, runner);
            yield return (MetricNames.Density, densityCoverage.Density);
            yield return (MetricNames.Coverage, densityCoverage.Coverage);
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

        public List<ConditionValues> Conditions { get; } = [];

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
/// <param name="Metrics">Values by the names in <see cref="MetricNames.Evaluated"/>.</param>
public sealed record MetricSet(string Net, string Against, IReadOnlyDictionary<string, double> Metrics)
{
    /// <summary>Number of samples of the default metric. 0 for other metrics.</summary>
    public int Images { get; init; }

    /// <summary>AtoB or BtoA if the metrics are those of one direction of translation. Otherwise null.</summary>
    public string? Direction { get; init; }

    /// <summary>The metrics that belong here but can't be measured, each with what it needs.</summary>
    public IReadOnlyDictionary<string, string> LeftOut { get; init; } = new Dictionary<string, string>();

    /// <summary>For each metric that isn't finite, the name of the first row that caused this, if that is known.</summary>
    public IReadOnlyDictionary<string, string> BadRows { get; init; } = new Dictionary<string, string>();

    /// <summary>Returns the set with one row as the cause of all metrics that aren't finite.</summary>
    /// <param name="row">Null if all rows were finite.</param>
    internal MetricSet Blame(string? row)
    {
        if (row is null)
        {
            return this;
        }

        var broken = Metrics.Where(metric => !double.IsFinite(metric.Value));
        return this with { BadRows = broken.ToDictionary(metric => metric.Key, _ => row) };
    }

    /// <summary>Returns all metrics by name. For two domains, they are the means of both directions.</summary>
    internal static IReadOnlyDictionary<string, double> Merge(IEnumerable<MetricSet> sets) =>
        new SortedDictionary<string, double>(
            sets.Where(set => set.Direction is null).SelectMany(set => set.Metrics).ToDictionary(),
            StringComparer.Ordinal
        );
}
