using DivCo.Cluster.Trials;
using static DivCo.Cluster.Tests.Trials.MetricsLines;

namespace DivCo.Cluster.Tests.Trials;

public sealed class LatestMetricsTests
{
    [Fact]
    public void A_late_checkpoint_replaces_the_one_before_it_and_nothing_of_later_steps()
    {
        var latest = new LatestMetrics();
        latest.Add(OfCheckpoint(50, ("diversity", 0.5), ("loss_g", 5)));
        latest.Add(OfLosses(120, ("loss_g", 3)));
        latest.Add(OfCheckpoint(100, ("diversity", 0.6), ("loss_g", 4)));
        Assert.Equal(120, latest.Step);
        Assert.Equal(new Dictionary<string, double> { ["diversity"] = 0.6, ["loss_g"] = 3 }, latest.Values);
    }

    /// <summary>
    /// Losses and checkpoints are reported separately and in any order. If a
    /// checkpoint arrives first, the losses of its step must still be recorded later.
    /// </summary>
    [Fact]
    public void Losses_may_arrive_after_the_checkpoint_of_their_step()
    {
        var latest = new LatestMetrics();
        latest.Add(OfLosses(18, ("loss_g", 5)));
        latest.Add(OfCheckpoint(20, ("diversity", 0.5), ("loss_g", 4)));
        Assert.Equal((20, 18), (latest.Step, latest.StepOfLosses));
        latest.Add(OfLosses(20, ("loss_g", 4)));
        Assert.Equal(20, latest.StepOfLosses);
    }

    [Fact]
    public void Only_checkpoints_have_the_metrics_of_a_validation_and_they_show_which_names_are_a_loops_own()
    {
        var latest = new LatestMetrics();
        latest.Add(OfLosses(4, ("loss", 1), ("lr/g", 1), ("lr/model", 1)));
        latest.Add(OfCheckpoint(4, ("loss", 1), ("lr/g", 1), ("mean/iou", 3)));
        latest.Add(OfLosses(6, ("loss", 2), ("lr/g", 2), ("lr/model", 2)));
        Assert.Equal(
            new Dictionary<string, double>
            {
                ["loss"] = 2,
                ["lr/g"] = 2,
                ["mean/iou"] = 3,
            },
            latest.Values
        );
        Assert.Equal(["mean/iou"], latest.OfCheckpoints);
    }

    [Fact]
    public void A_repeated_report_of_a_step_replaces_the_first()
    {
        var latest = new LatestMetrics();
        latest.Add(OfLosses(4, ("loss_g", 1)));
        latest.Add(OfLosses(4, ("loss_g", 2)));
        Assert.Equal(2, latest.Values["loss_g"]);
    }
}
