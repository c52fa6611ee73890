using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;

namespace DivCo.Training.Tests.Diagnosis;

public sealed class TrainingHistoryTests
{
    [Theory]
    [InlineData(1, 1)]
    [InlineData(25, 23)]
    [InlineData(1000, 901)]
    [InlineData(2500, 2251)]
    [InlineData(12_345, 11_101)]
    public void The_recent_loss_is_the_mean_of_the_last_tenth_whenever_reports_come(int steps, int first)
    {
        var records = Enumerable.Range(1, steps).Select(step => Record(step, Math.Sqrt(step))).ToList();
        var atOnce = TrainingHistory.Empty.Add(records, "loss_g");
        var reported = records
            .Chunk(7)
            .Aggregate(TrainingHistory.Empty, (history, some) => history.Add(some, "loss_g").AfterReport());
        var sent = StateTrailer.Decode(new StateTrailer(reported, []).Encode()).History;

        var expected = Enumerable.Range(first, steps - first + 1).Average(step => Math.Sqrt(step));
        Assert.Equal(expected, atOnce.ListMetrics()["recent_loss"], tolerance: 1e-9);
        Assert.Equal(atOnce.ListMetrics(), sent.ListMetrics());
        Assert.InRange(atOnce.RecentLoss!.Blocks.Count, 1, 101);
    }

    [Fact]
    public void A_report_shows_a_spike_with_its_step_and_the_next_one_starts_anew()
    {
        var history = TrainingHistory.Empty.Add([Record(1, 1), Record(2, 10)]).Add([Record(3, 4)]);
        Assert.Equal([new("loss_g", 4)], history.ListMetrics());
        Assert.Equal(
            [
                new("grad_norm/G", 8),
                new("lr/G", 0.5),
                new("max/grad_norm/G", 20),
                new("max/loss_g", 10),
                new("max_step/grad_norm/G", 2),
                new("max_step/loss_g", 2),
                new("mean/grad_norm/G", 10),
                new("mean/loss_g", 5),
            ],
            history.ListDiagnostics()
        );

        var next = history.AfterReport().Add([Record(4, 3)]).ListDiagnostics();
        Assert.Equal((3, 3, 4), (next["mean/loss_g"], next["max/loss_g"], next["max_step/loss_g"]));
    }

    [Fact]
    public void A_skipped_update_is_counted_but_leaves_the_curves_alone()
    {
        var skipped = Record(2, double.NaN) with { Outcome = UpdateOutcome.BadGradient };
        var history = TrainingHistory.Empty.Add([Record(1, 1), skipped]);
        Assert.Equal([new("loss_g", 1), new("skipped_updates", 1)], history.ListMetrics());
        Assert.All(history.ListDiagnostics().Values, value => Assert.True(double.IsFinite(value)));
    }

    [Fact]
    public void A_transfer_keeps_the_history()
    {
        var skipped = Record(2, 1) with { Outcome = UpdateOutcome.BadBuffers };
        var sent = TrainingHistory.Empty.Add([Record(1, double.PositiveInfinity), skipped]);
        var received = StateTrailer.Decode(new StateTrailer(sent, []).Encode()).History;
        Assert.Equal(sent.ListMetrics(), received.ListMetrics());
        Assert.Equal(sent.ListDiagnostics(), received.ListDiagnostics());
        Assert.Equal(sent.Skips.Recent, received.Skips.Recent);
        Assert.Equal(sent.Skips.Streaks, received.Skips.Streaks);
    }

    private static UpdateRecord Record(int step, double loss) =>
        new(
            step,
            "g",
            UpdateOutcome.Applied,
            new Dictionary<string, double> { ["loss_g"] = loss },
            new Dictionary<string, double> { ["G"] = 2 * loss },
            new Dictionary<string, double> { ["G"] = 0.5 }
        );
}
