using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Trials;

public sealed class SimulatedCurveTests
{
    private const int Steps = 1000;

    [Fact]
    public void Good_settings_end_better_and_all_begin_alike()
    {
        var good = Curve(1.9953, 0.45, 0.0525);
        var bad = Curve(0.1, 1, 1);
        Assert.Equal(Diversity(good, 1), Diversity(bad, 1), tolerance: 0.1);
        Assert.True(Diversity(good, Steps) > Diversity(bad, Steps) + 0.15);
        Assert.Equal(Diversity(good, Steps), Diversity(Curve(1.9953, 0.45, 0.0525), Steps));
    }

    private static SimulatedCurve Curve(double lambda, double tau, double radius) =>
        new(Trial(lambda, tau, radius), "hash");

    private static TrialSpec Trial(double lambda, double tau, double radius) =>
        new()
        {
            LambdaContra = lambda,
            Tau = tau,
            Radius = radius,
            Steps = Steps,
        };

    private static double Diversity(SimulatedCurve curve, int step) =>
        curve.CheckpointMetrics(step)[MetricNames.Diversity];
}
