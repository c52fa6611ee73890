using DivCo.Training.History;

namespace DivCo.Training.Tests.History;

public sealed class TrainingHistoryTests
{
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
