using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation;

/// <summary>
/// Statistics of the real images. If a data set has two domains, each direction of translation has its own statistics. They are computed once and
/// kept in the <see cref="FeatureCache"/>.
/// </summary>
internal sealed class RealStatistics
{
    /// <param name="nets">Networks of the evaluation. Without a feature network, feature statistics are skipped.</param>
    /// <param name="training">Training images, which define the bins.</param>
    /// <param name="test">Test images, whose features are compared.</param>
    /// <param name="target">Index in <see cref="RealImages.Targets"/>.</param>
    private RealStatistics(
        EvaluationSettings settings,
        EvaluationNets nets,
        Dataset training,
        Dataset test,
        int target,
        BatchRunner runner
    )
    {
        var (samples, seed) = (settings.Samples / RealImages.Targets(test).Count, settings.Seed);
        if (nets.Features is { } net)
        {
            var real = RealImages.Targets(test)[target];
            var places = RealImages.Choose(real.Count, samples, seed);
            var key = $"{Key(test, places)}\n{net.Name}\n{nets.Device.HardwareClass}";
            var values = nets.Cache.GetOrCompute(
                $"features {key}",
                places.Length * net.Length,
                () => FeaturesOf(net, nets.Device, real, test, places, runner),
                runner.Abort
            );
            var features = Features = new FeatureRows(values, net.Length);
            Gaussian = Has(EvaluationMetrics.Frechet) ? Gaussian.Fit(features) : null;
            Near = Has(EvaluationMetrics.Precision, EvaluationMetrics.Recall) ? Fit(PrecisionRecall.Neighbours) : null;
            Wide = Has(EvaluationMetrics.Density, EvaluationMetrics.Coverage) ? Fit(DensityCoverage.Neighbours) : null;

            bool Has(params string[] metrics) =>
                settings.Wants(metrics) && features.Count >= EvaluationMetrics.MinTestImages(metrics[0]);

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

        if (DimensionsOf(settings, test) is { Length: > 0 } dimensions)
        {
            var real = RealImages.Targets(training)[target];
            var places = RealImages.Choose(real.Count, samples, seed);
            var bins = Math.Min(settings.Bins, places.Length);
            var values = nets.Cache.GetOrCompute(
                $"{bins} bins {Key(training, places)}",
                ((2 + bins) * dimensions.Length) + bins,
                Cluster,
                runner.Abort
            );
            Bins = new SampleBins(values, dimensions.Length, bins);

            float[] Cluster()
            {
                var pixels = Pixels(real, test, places, dimensions, runner.Abort);
                return new SampleBins(pixels, bins, seed, whitening: true, starts: 3, runner).ToArray();
            }
        }

        string Key(Dataset dataset, int[] places) =>
            $"{MetricNames.Version}\n{FeatureCache.Describe(dataset)}\n{target} {places.Length} {seed}\n{TorchRuntime.HardwareClass}";
    }

    /// <summary>Returns the statistics for each entry of <see cref="RealImages.Targets"/>.</summary>
    /// <inheritdoc cref="RealStatistics(EvaluationSettings, EvaluationNets, Dataset, Dataset, int, BatchRunner)"/>
    public static IReadOnlyList<RealStatistics> Compute(
        EvaluationSettings settings,
        EvaluationNets nets,
        Dataset training,
        Dataset test,
        BatchRunner runner
    ) =>
        [
            .. RealImages
                .Targets(test)
                .Select((_, target) => new RealStatistics(settings, nets, training, test, target, runner)),
        ];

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
        settings.Wants(EvaluationMetrics.DifferentBins, EvaluationMetrics.Divergence)
            ? SampleBins.Dimensions(dataset.ImageLength, settings.Seed)
            : [];

    /// <returns>[places, F].</returns>
    private static float[] FeaturesOf(
        IFeatureNet net,
        ComputeDevice device,
        RealImages real,
        Dataset form,
        int[] places,
        BatchRunner runner
    )
    {
        var (features, batches) = (new float[places.Length * net.Length], places.Chunk(EvaluationPlan.Rows).ToList());
        foreach (var (batch, found) in runner.Run("analysing real images", batches.Count, Compute).Index())
        {
            found.CopyTo(features, batch * EvaluationPlan.Rows * net.Length);
        }

        return features;

        float[] Compute(long batch)
        {
            using var scope = NewDisposeScope();
            var rows = batches[(int)batch];
            var images = new HostTensor<float>([rows.Length, .. form.ImageSize.Shape(form.Channels)]);
            for (var i = 0; i < rows.Length; i++)
            {
                real.Copy(rows[i], images.Values.Slice(i * form.ImageLength, form.ImageLength));
            }

            return ComputeDevice.Read<float>(device.Evaluate(() => net.Features(device.Upload(images))));
        }
    }

    private static FeatureRows Pixels(
        RealImages real,
        Dataset form,
        int[] places,
        int[] dimensions,
        CancellationToken abort
    )
    {
        var pixels = new float[places.Length * dimensions.Length];
        var image = new float[form.ImageLength];
        for (var i = 0; i < places.Length; i++)
        {
            abort.ThrowIfCancellationRequested();
            real.Copy(places[i], image);
            SampleBins.Project(image, dimensions, pixels.AsSpan(i * dimensions.Length, dimensions.Length));
        }

        return new FeatureRows(pixels, dimensions.Length);
    }
}
