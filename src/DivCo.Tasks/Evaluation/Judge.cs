using DivCo.Formats;
using DivCo.Images;
using DivCo.Tasks.Evaluation.Metrics;
using DivCo.Tasks.Pictures;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>
/// The picture and the metrics that every checkpoint of a built-in task gets, from any <see cref="Sampler"/>. They always come from the same rows, in the same batches.
/// So they depend only on the weights, the data and the seed. One thread at a time may use a judge.
/// </summary>
/// <remarks>
/// The training may have to wait while a sampler is in use. So the methods only make the samples, and return a function for the rest.
/// </remarks>
/// <param name="heldOut">Null if there are no held-out rows. Training rows then take their place.</param>
public sealed class Judge(DataRows training, DataRows? heldOut, CancellationToken abort)
{
    private const int MostOwnMetricRows = 16;

    private readonly DistanceJudge _distance = new(training, heldOut, abort);
    private readonly DataRows _rows = heldOut ?? training;

    /// <summary>The metrics of <see cref="PrepareMetrics"/>.</summary>
    public static IReadOnlyList<string> DistanceMetrics { get; } =
    [
        MetricNames.ImageDistance,
        MetricNames.ImageDistanceError,
        MetricNames.RealismGap,
        MetricNames.FitGap,
        MetricNames.SpreadRatio,
        MetricNames.CopiedShare,
    ];

    /// <summary>Makes the samples for the default metric.</summary>
    /// <param name="seed">0 for the values of a checkpoint.</param>
    /// <exception cref="DatasetException">The rows are damaged.</exception>
    public Func<MetricSet> PrepareMetrics(Sampler sampler, ulong seed) => _distance.Prepare(sampler, seed);

    /// <summary>Computes the default metric of training images instead of generated ones. If they don't fit the conditions, there is only their realism.</summary>
    public MetricSet JudgeReal(Sampler sampler, ulong seed)
    {
        var comparison = _distance.ChooseComparison(sampler);
        var real = RealImages.CreateStandIns(new(training, sampler.IsRandom), comparison, seed);
        var all = _distance.Prepare(new StandInSampler(training.Dataset, sampler.Features, real), seed)();
        var meaningful = RealImages.StandInsFitConditions(comparison)
            ? all.Metrics.Where(metric => metric.Key != MetricNames.CopiedShare)
            : all.Metrics.Where(metric => metric.Key == MetricNames.RealismGap);
        return all with { Metrics = meaningful.ToDictionary() };
    }

    /// <summary>Makes the samples of a few rows, with the trial's seed. They give the picture as PNG, and the diversity of generated images.</summary>
    internal Func<(byte[] Png, MetricSet Diversity)> PreparePicture(Sampler sampler, ulong seed)
    {
        var comparison = new Comparison(_rows, sampler.IsRandom);
        var shown = _rows.ChooseShown();
        var picture = new SamplePicture(shown.Select(_rows.Get), _rows.Images);
        var draws = sampler.IsRandom ? SamplePicture.MostDraws : 1;
        var conditions = shown.Select(row => comparison.GetCondition(direction: 0, row)).ToList();

        // Rows of one class must not repeat each other's samples.
        var wanted =
            from draw in Enumerable.Range(0, draws)
            from row in conditions.Index()
            let earlier = conditions.Take(row.Index).Count(condition => condition == row.Item)
            select new Draw(_rows.Get(shown[row.Index]), row.Item, (earlier * draws) + draw);
        var request = new SampleRequest(seed, comparison.Names) { IsShown = true };
        List<((int Row, string Name) Group, float[] Values)> images = [];
        foreach (var (position, sample) in sampler.Sample(wanted, request).Index())
        {
            abort.ThrowIfCancellationRequested();
            var row = position % shown.Count;
            picture.AddDraw(row, sample.Tensors);
            images.AddRange(sample.Tensors.Select(image => ((row, image.Name), Shrink(comparison, image))));
        }

        var badRow = images
            .Where(image => !Array.TrueForAll(image.Values, float.IsFinite))
            .Min(image => (int?)shown[image.Group.Row]);
        var badName = badRow is { } index ? DescribeRow(index) : null;
        return () =>
        {
            var diversity = MeasureDiversity([.. images.GroupBy(one => one.Group, one => one.Values)]);
            return (picture.EncodePng(), new MetricSet("pixels", "each other", diversity).Blame(badName));
        };
    }

    /// <summary>Returns the mean of each of a trial's own metrics. All trials and checkpoints compute them from the same rows and latents.</summary>
    /// <param name="metrics">Null for a worker that only helps to make the samples.</param>
    internal MetricSet MeasureOwn(Sampler sampler, OwnMetrics? metrics)
    {
        var comparison = new Comparison(_rows, sampler.IsRandom);
        var values = comparison.Names.SelectMany(Measure).ToList();
        var means = values
            .GroupBy(one => one.Metric, one => one.Value)
            .ToDictionary(metric => metric.Key, metric => metric.Sum() / metric.Count());
        var badRows = values
            .Where(one => !double.IsFinite(one.Value))
            .GroupBy(one => one.Metric, one => one.Row)
            .ToDictionary(metric => metric.Key, rows => DescribeRow(rows.Min()));
        return new("own metrics", "their examples", means) { BadRows = badRows };

        IEnumerable<RowValue> Measure(string name, int direction)
        {
            var count = _rows.CountDifferent(comparison.GetSource(name));
            var rows = RealImages.Choose(count, OwnMetrics.Samples / comparison.Names.Count, seed: 0);
            var draws = Array.ConvertAll(rows, row => new Draw(_rows.Get(row), (direction * count) + row, Number: 0));
            var request = new SampleRequest(Seed: 0, [name, Sampler.Latents]);
            var batches = draws
                .Zip(sampler.Sample(draws, request), (draw, sample) => ListInputs(comparison, name, draw, sample))
                .Chunk(comparison.CountBatch(MostOwnMetricRows))
                .Select(batch =>
                    metrics?.Measure([.. batch[0].Select((_, input) => Stack(batch, input))], abort) ?? []
                );
            return batches
                .SelectMany(batch => batch)
                .GroupBy(metric => metric.Key, metric => metric.Value)
                .SelectMany(metric =>
                    rows.Zip(metric.SelectMany(values => values), (row, value) => new RowValue(row, metric.Key, value))
                );
        }
    }

    /// <summary>Returns the tensors that own metrics can take for one sample.</summary>
    private static List<RowTensor> ListInputs(Comparison comparison, string name, Draw draw, SampleResult sample)
    {
        List<RowTensor> inputs = [sample[name] with { Name = "generated" }, sample[Sampler.Latents]];
        if (comparison.Fit != FitKind.Input)
        {
            inputs.Add(draw.Row.Read(name) with { Name = "real" });
        }

        inputs.Add(draw.Row.Read(DataRow.FindCondition(name)) with { Name = "condition" });
        return inputs;
    }

    /// <summary>Joins one input of all rows of a batch.</summary>
    private static MetricInput Stack(List<RowTensor>[] rows, int input)
    {
        var first = rows[0][input];
        var values = Comparison.Join(Array.ConvertAll(rows, row => row[input].Values));
        return new(first.Name, [rows.Length, .. first.Shape], values);
    }

    private static float[] Shrink(Comparison comparison, RowTensor image)
    {
        var (channels, size, _) = comparison.Form;
        return AreaResize.Apply(image.Values, size, FixedSamples.SizeOf(channels, size));
    }

    /// <summary>Compares the draws of each row. Without random numbers, equal images are no sign of a collapse, so there is no variance.</summary>
    private static Dictionary<string, double> MeasureDiversity(List<IEnumerable<float[]>> rows)
    {
        var draws = rows[0].Count();
        if (draws == 1)
        {
            return new() { [MetricNames.Diversity] = 0 };
        }

        var images = Comparison.Join([.. rows.SelectMany(row => row)]);
        return new()
        {
            [MetricNames.Diversity] = Diversity.Compute(images, rows.Count, draws),
            [MetricNames.SampleVariance] = Diversity.LeastVariance(images, rows.Count, draws),
        };
    }

    private string DescribeRow(int index) => _rows.Describe(index, heldOut is not null);

    private readonly record struct RowValue(int Row, string Metric, double Value);
}
