using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Evaluation.Metrics;
using MathNet.Numerics.Distributions;
using MathNet.Numerics.Statistics;

namespace DivCo.Training.Tests.Evaluation.Metrics;

public sealed class FitGapTests
{
    private readonly Normal _normal = new(0, 1, new Random(1));

    [Fact]
    public void The_energy_score_equals_one_computed_by_hand()
    {
        // The samples miss by 5 and by 1. Four of the first input's six pairs are 6 apart, and the targets are 20 apart.
        float[][] mirrored =
        [
            [3, 4],
            [-3, 4],
            [3, 4],
            [-3, 4],
        ];
        float[][] equal =
        [
            [20, 1],
            [20, 1],
            [20, 1],
            [20, 1],
        ];
        var energy = EnergyScore.Measure(
            [mirrored, equal],
            [
                [0, 0],
                [20, 0],
            ]
        );
        Assert.Equal((3 - 1) / 10.0, energy.Score.Value, tolerance: 1e-12);
        Assert.Equal(2 / 3.0, energy.SpreadRatio, tolerance: 1e-12);
    }

    [Fact]
    public void Only_for_pairs_does_realism_count_twice_and_so_does_its_error()
    {
        Estimate realism = new(0.5, 1.5);
        Estimate fit = new(0.25, 4);
        var pairs = ImageDistance.ReportPairs(realism, new(fit, SpreadRatio: 1));
        Assert.Equal(1.25, pairs[MetricNames.ImageDistance]);
        Assert.Equal(5, pairs[MetricNames.ImageDistanceError], tolerance: 1e-12);
        Assert.Equal(0.5, pairs[MetricNames.RealismGap]);
        Assert.Equal(0.75, ImageDistance.Report(realism, fit)[MetricNames.ImageDistance]);
    }

    [Theory]
    [InlineData(4)]
    [InlineData(9)]
    public void The_error_of_the_energy_score_is_its_deviation_with_other_samples(int draws)
    {
        var targets = DrawPoints(20);
        var scores = Enumerable
            .Range(0, 1000)
            .Select(_ => EnergyScore.Measure(targets.Select(_ => DrawPoints(draws)), targets).Score)
            .ToList();
        var deviation = scores.Select(score => score.Value).StandardDeviation();
        Assert.InRange(scores.Select(score => score.Error).RootMeanSquare() / deviation, 0.93, 1.07);
    }

    [Fact]
    public void An_ignored_input_gets_a_penalty()
    {
        ImageDescription[][] draws = [.. Enumerable.Range(0, 4).Select(_ => Describe(DrawPoints(80)))];
        var fit = ImageDistance.MeasureTargetFit(draws, Describe(DrawPoints(80)));
        Assert.InRange(fit.Score.Value, 4, 6);
    }

    [Fact]
    public void An_input_that_decides_a_small_part_of_the_image_is_not_ignored()
    {
        var given = DrawPoints(80);
        var fit = ImageDistance.MeasureTargetFit([Complete(), Complete(), Complete(), Complete()], Complete());
        Assert.InRange(fit.Score.Value, 0.95, 1.05);

        ImageDescription[] Complete() =>
            Describe([.. given.Select(part => DrawPoints(50).Append(part).SelectMany(values => values).ToArray())]);
    }

    [Fact]
    public void Typical_images_of_overlapping_classes_fit_only_as_well_as_real_ones()
    {
        const float Apart = 1.5f;
        float[][] labels = [.. Enumerable.Range(0, 600).Select(row => new float[] { row % 2 })];
        var real = Describe([
            .. DrawPoints(600).Zip(labels, (point, label) => new[] { point[0] + (Apart * label[0]), point[1] }),
        ]);
        var centres = Describe([.. labels.Select(label => new[] { Apart * label[0], 0 })]);
        var overlap = 2 * Normal.CDF(Apart, Math.Sqrt(2), 0);
        Assert.Equal(overlap, ImageDistance.MeasureLabelFit(centres, labels, real, labels).Value, tolerance: 0.06);
    }

    private static ImageDescription[] Describe(float[][] points) =>
        Array.ConvertAll(points, point => new ImageDescription(point, point, point));

    private float[][] DrawPoints(int count) =>
        [.. _normal.Samples().Select(value => (float)value).Chunk(2).Take(count)];
}
