using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation;

/// <summary>
/// Statistics of the real images. If a data set has two domains, each direction of translation has its own statistics. They are computed once and
/// kept in the <see cref="FeatureCache"/>.
/// </summary>
internal sealed class RealStatistics
{
    /// <param name="nets">Networks of the evaluation. Without a feature network, feature statistics are skipped.</param>
    /// <param name="training">Training images, which define the bins.</param>
    /// <param name="reference">The images whose features are compared.</param>
    /// <param name="target">Index in <see cref="RealImages.Targets"/>.</param>
    private RealStatistics(
        EvaluationSettings settings,
        EvaluationNets nets,
        Dataset training,
        Dataset reference,
        int target,
        BatchRunner runner
    )
    {
        var samples = settings.Samples / RealImages.Targets(reference).Count;
        var seed = settings.Seed;
        if (nets.Features is { } net)
        {
            var real = RealImages.Targets(reference)[target];
            var places = RealImages.Choose(real.Count, samples, seed);
            var key = $"{Key(reference, places)}\n{net.Name}\n{nets.Device.HardwareClass}";
            var values = nets.Cache.GetOrCompute(
                $"features {key}",
                places.Length * net.Length,
                () => real.Describe(places, reference, net, runner),
                runner.Abort
            );
            var features = Features = new FeatureRows(values, net.Length);
            Gaussian = Has(MetricNames.Frechet, MetricNames.FrechetError) ? Gaussian.Fit(features) : null;
            Near = Has(MetricNames.Precision, MetricNames.Recall) ? Fit(PrecisionRecall.Neighbours) : null;
            Wide = Has(MetricNames.Density, MetricNames.Coverage) ? Fit(DensityCoverage.Neighbours) : null;

            bool Has(params string[] metrics) =>
                settings.Wants(metrics) && features.Count >= EvaluationSettings.MinTestImages(metrics[0]);

            Neighbourhoods Fit(int neighbours) =>
                new(
                    features,
                    nets.Cache.GetOrCompute(
                        $"radii of {neighbours} neighbours {key}",
                        features.Count,
                        () => Neighbourhoods.Fit(features, neighbours, runner).SquaredRadii,
                        runner.Abort
                    )
                );
        }

        if (DimensionsOf(settings, reference) is { Length: > 0 } dimensions)
        {
            var real = RealImages.Targets(training)[target];
            var places = RealImages.Choose(real.Count, samples, seed);
            var bins = settings.CountBins(places.Length);
            var values = nets.Cache.GetOrCompute(
                $"{bins} bins {Key(training, places)}",
                ((2 + bins) * dimensions.Length) + bins,
                Cluster,
                runner.Abort
            );
            Bins = new SampleBins(values, dimensions.Length, bins);

            float[] Cluster()
            {
                var pixels = new float[places.Length * dimensions.Length];
                var image = new float[reference.ImageLength];
                foreach (var (i, place) in places.Index())
                {
                    runner.Abort.ThrowIfCancellationRequested();
                    real.Copy(place, image);
                    Array.ConvertAll(dimensions, dimension => image[dimension]).CopyTo(pixels, i * dimensions.Length);
                }

                var rows = new FeatureRows(pixels, dimensions.Length);
                return new SampleBins(rows, bins, seed, whitening: true, starts: 3, runner).ToArray();
            }
        }

        string Key(Dataset dataset, int[] places) =>
            $"{MetricNames.Version}\n{FeatureCache.Describe(dataset)}\n{target} {places.Length} {seed}\n{ComputeDevice.Cpu.HardwareClass}";
    }

    /// <summary>Returns the statistics for each entry of <see cref="RealImages.Targets"/>.</summary>
    /// <inheritdoc cref="RealStatistics(EvaluationSettings, EvaluationNets, Dataset, Dataset, int, BatchRunner)"/>
    public static IReadOnlyList<RealStatistics> Compute(
        EvaluationSettings settings,
        EvaluationNets nets,
        Dataset training,
        Dataset test,
        BatchRunner runner
    )
    {
        var reference = settings.Against == Split.Train ? training : test;
        return
        [
            .. RealImages
                .Targets(reference)
                .Select((_, target) => new RealStatistics(settings, nets, training, reference, target, runner)),
        ];
    }

    public FeatureRows? Features { get; }

    public Gaussian? Gaussian { get; }

    /// <summary>Neighbourhoods for precision and recall.</summary>
    public Neighbourhoods? Near { get; }

    /// <summary>Neighbourhoods for density and coverage.</summary>
    public Neighbourhoods? Wide { get; }

    /// <summary>Bins of pixels for NDB and JSD.</summary>
    public SampleBins? Bins { get; }

    /// <summary>Returns the indices of the pixels that the bins use. Empty if no metric needs bins.</summary>
    public static int[] DimensionsOf(EvaluationSettings settings, Dataset dataset) =>
        settings.Wants(MetricNames.DifferentBins, MetricNames.Divergence)
            ? SampleBins.Dimensions(dataset.ImageLength, settings.Seed)
            : [];
}
