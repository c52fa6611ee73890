using DivCo.Api.V1;

namespace DivCo.Board.Tests;

/// <summary>The reduction of a trial's reports to the points of its charts.</summary>
public sealed class CurveTests
{
    [Fact]
    public async Task Spikes_keep_their_values_and_their_exact_steps_when_reports_are_merged()
    {
        var reports = Enumerable.Range(1, 5000).Select(i => Report(100 * i)).ToList();
        reports[1234].Metrics["max/loss_g"] = 10_000;
        reports[1234].Metrics["max_step/loss_g"] = 123_457;
        reports[1235].Metrics["max/loss_g"] = double.NaN;
        reports[2000].Metrics["loss_g"] = -5;
        reports[3000].Metrics["loss_g"] = 7;

        var (curves, _) = await TrialCurves.Collect(reports.ToAsyncEnumerable(), mostBuckets: 100);

        var curve = Assert.Single(curves).Value;
        Assert.InRange(curve.ListPoints().Count(), 50, 202);
        Assert.Equal(new(123_457, 10_000), Assert.Single(curve.ListPeaks(), point => point.Value > 2));
        Assert.Equal(new(200_100, -5), Assert.Single(curve.ListPoints(), point => point.Value < 1));
        Assert.Equal(new(300_100, 7), Assert.Single(curve.ListPoints(), point => point.Value > 1));
        Assert.Equal(new(500_000, 1), curve.ListPoints().Last());
        Assert.All(curve.ListMeans(), point => Assert.Equal(1.5, point.Value));
    }

    [Fact]
    public void A_late_start_counts_and_a_repeated_step_does_not()
    {
        var curve = new Curve(mostBuckets: 10);
        curve.Add(new(10, 2));
        curve.Add(new(20, 1));
        curve.Add(new(0, 3));
        curve.Add(new(10, 2));
        curve.Add(new(30, double.NaN));
        Assert.Equal([new(0, 3), new(10, 2), new(20, 1)], curve.ListPoints());
        Assert.Equal(double.NaN, curve.Latest.Value);
        Assert.Equal([30], curve.ListGaps());
    }

    [Fact]
    public void A_NaN_between_two_reports_has_its_own_step()
    {
        var curve = new Curve(mostBuckets: 10);
        curve.Add(new(20, 1), mean: double.NaN, peak: new(11, double.NaN));
        curve.Add(new(30, 1), mean: double.NegativeInfinity, peak: new(25, 2));
        curve.Add(new(40, double.NaN), mean: double.NaN, peak: new(34, double.NaN));
        Assert.Equal([11, 30, 34, 40], curve.ListGaps());
    }

    [Fact]
    public void The_mean_of_merged_reports_shows_no_leap_before_its_step()
    {
        var curve = new Curve(mostBuckets: 4);
        for (var step = 1; step <= 100; step++)
        {
            curve.Add(new(step, 1), mean: step < 62 ? 1 : 1e20);
        }

        Assert.InRange(curve.ListMeans().First(point => point.Value > 1).Step, 62, 100);
    }

    private static MetricsReport Report(int step) =>
        new()
        {
            Step = step,
            Metrics =
            {
                ["loss_g"] = 1,
                ["mean/loss_g"] = 1.5,
                ["max/loss_g"] = 2,
                ["max_step/loss_g"] = step - 1,
            },
        };
}
