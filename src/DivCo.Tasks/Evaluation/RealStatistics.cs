using DivCo.Formats;
using DivCo.Platform;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Evaluation.Metrics;

namespace DivCo.Tasks.Evaluation;

/// <summary>Statistics of the real images of one direction. They are computed once and kept in the <see cref="FeatureCache"/>.</summary>
internal sealed class RealStatistics
{
    private readonly FeatureCache _cache;
    private readonly BatchRunner _runner;
    private readonly int _direction;
    private readonly ulong _seed;

    /// <param name="nets">Networks of the evaluation. Without a feature network, feature statistics are skipped.</param>
    /// <param name="training">Training images, which define the bins.</param>
    /// <param name="reference">The images whose features are compared.</param>
    public RealStatistics(
        EvaluationSettings settings,
        EvaluationNets nets,
        FeatureCache cache,
        Comparison training,
        Comparison reference,
        int direction,
        BatchRunner runner
    )
    {
        _cache = cache;
        _runner = runner;
        _direction = direction;
        _seed = settings.Seed;
        var samples = settings.Samples / reference.Names.Count;
        if (nets.Features is { } net)
        {
            var rows = RealImages.Choose(reference.CountReal(direction), samples, _seed);
            var source = $"{net.Name} {nets.HardwareClass}";
            var values = GetOrCompute(reference, rows, $"features {source}", rows.Length * net.Length, () =>
                Describe(reference, rows, nets)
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
                    GetOrCompute(reference, rows, $"radii of {neighbours} neighbours {source}", features.Count, () =>
                        Neighbourhoods.Fit(features, neighbours, runner).SquaredRadii
                    )
                );
        }

        if (DimensionsOf(settings, reference) is { Length: > 0 } dimensions)
        {
            var rows = RealImages.Choose(training.CountReal(direction), samples, _seed);
            var bins = settings.CountBins(rows.Length);
            var values = GetOrCompute(training, rows, $"{bins} bins", ((2 + bins) * dimensions.Length) + bins, Cluster);
            Bins = new SampleBins(values, dimensions.Length, bins);

            float[] Cluster()
            {
                var pixels = new float[rows.Length * dimensions.Length];
                foreach (var (i, image) in training.ReadReal(training.Names[direction], rows).Index())
                {
                    runner.Abort.ThrowIfCancellationRequested();
                    Array.ConvertAll(dimensions, dimension => image[dimension]).CopyTo(pixels, i * dimensions.Length);
                }

                var points = new FeatureRows(pixels, dimensions.Length);
                return new SampleBins(points, bins, _seed, whitening: true, starts: 3, runner).ToArray();
            }
        }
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
    public static int[] DimensionsOf(EvaluationSettings settings, Comparison images) =>
        settings.Wants(MetricNames.DifferentBins, MetricNames.Divergence)
            ? SampleBins.Dimensions(images.ImageLength, settings.Seed)
            : [];

    /// <summary>Returns the features of the real images of rows, [rows, F].</summary>
    private float[] Describe(Comparison images, int[] rows, EvaluationNets nets)
    {
        var batches = rows.Chunk(images.CountBatch(EvaluationPlan.Rows)).ToList();
        var features = _runner.Run("analysing real images", batches.Count, batch =>
            nets.Compute(nets.Features!, [.. images.ReadReal(images.Names[_direction], batches[(int)batch])])
        );
        return Comparison.Join([.. features]);
    }

    /// <param name="subject">Describes the values, and all that they depend on besides the images.</param>
    /// <param name="length">Number of values.</param>
    private T[] GetOrCompute<T>(Comparison images, int[] rows, string subject, int length, Func<T[]> compute)
        where T : unmanaged
    {
        string[] key =
        [
            $"{MetricVersion.Current} {subject}",
            FeatureCache.Describe(images.Rows.Dataset),
            $"{images.Names[_direction]} {images.Form} {rows.Length} {_seed}",
            ChildHardware.DescribeClass(gpu: null),
        ];
        return _cache.GetOrCompute(string.Join('\n', key), length, compute, _runner.Abort);
    }
}
