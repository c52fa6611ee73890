using System.Diagnostics;
using DivCo.Engine.Training;

namespace DivCo.Training.Tests.Loop;

public sealed class ReportedMetricsTests
{
    private double _seconds;

    [Fact]
    public void The_pace_counts_the_time_of_steps_alone_and_begins_anew_after_a_report()
    {
        var metrics = new ReportedMetrics(batchSize: 32, () => new Dictionary<string, double>(), Now);
        Step(metrics, from: 10, to: 12);
        Step(metrics, from: 40, to: 42); // a checkpoint took the 28 s between these steps
        Assert.Equal(16, metrics.ReadLatest()["samples_per_s"], 1e-9);
        metrics.RestartPace();
        Step(metrics, from: 100, to: 101);
        Assert.Equal(32, metrics.ReadLatest()["samples_per_s"], 1e-9);
    }

    /// <summary>The host takes 0.1 s to queue a step, and the GPU takes 2 s to compute it.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(5)]
    public void The_pace_is_that_of_the_device_and_not_of_the_host_that_runs_ahead(int steps)
    {
        const double Asking = 0.1,
            Computing = 2;
        var done = 0.0;
        var metrics = new ReportedMetrics(
            batchSize: 32,
            () =>
            {
                _seconds = Math.Max(_seconds, done);
                return new Dictionary<string, double>();
            },
            Now
        );
        for (var step = 1; step <= steps; step++)
        {
            metrics.BeginStep();
            _seconds += Asking;
            done = Math.Max(done, _seconds) + Computing;
            metrics.EndStep(isRead: step == steps);
        }

        Assert.InRange(metrics.ReadLatest()["samples_per_s"], 32 / (Asking + Computing) - 1e-9, 32 / Computing);
    }

    private long Now() => (long)(_seconds * Stopwatch.Frequency);

    private void Step(ReportedMetrics metrics, double from, double to)
    {
        _seconds = from;
        metrics.BeginStep();
        _seconds = to;
        metrics.EndStep(isRead: true);
    }
}
