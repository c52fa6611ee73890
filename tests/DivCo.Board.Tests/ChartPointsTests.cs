using DivCo.Protocol.V1;

namespace DivCo.Board.Tests;

public sealed class ChartPointsTests
{
    [Fact]
    public void A_spike_of_one_step_keeps_its_value_and_its_exact_step_when_reports_are_merged()
    {
        var reports = Enumerable.Range(1, 5000).Select(i => Report(100 * i)).ToList();
        reports[1234].Metrics["max/loss_g"] = 10_000;
        reports[1234].Metrics["max_step/loss_g"] = 123_457;
        reports[1235].Metrics["max/loss_g"] = double.NaN;
        reports.Insert(3000, new() { Step = 250_100, Metrics = { ["diversity"] = 0.5 } });

        var thinned = ChartPoints.Thin(reports, most: 100).ToList();

        Assert.Equal(101, thinned.Count);
        Assert.Equal(thinned.Select(report => report.Step).Order(), thinned.Select(report => report.Step));
        var points = thinned.ConvertAll(report => CompressedJson.Round(report.Metrics));
        var spike = Assert.Single(points, point => point.GetValueOrDefault("max/loss_g") > 2);
        Assert.Equal((10_000, 123_457, 1), (spike["max/loss_g"], spike["max_step/loss_g"], spike["mean/loss_g"]));
        Assert.Equal(250_100, Assert.Single(thinned, report => report.Metrics.ContainsKey("diversity")).Step);
    }

    private static MetricsReport Report(int step) =>
        new()
        {
            Step = step,
            Metrics =
            {
                ["loss_g"] = 1,
                ["mean/loss_g"] = 1,
                ["max/loss_g"] = 2,
                ["max_step/loss_g"] = step - 1,
            },
        };
}
