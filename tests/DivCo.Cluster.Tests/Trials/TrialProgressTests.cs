using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials;

public sealed class TrialProgressTests
{
    private static readonly DateTimeOffset _start = DateTimeOffset.UnixEpoch;

    [Fact]
    public void A_trial_with_short_steps_is_stalled_after_five_minutes_and_no_longer_when_it_goes_on()
    {
        var progress = Train(updates: 100, each: TimeSpan.FromSeconds(2));
        var last = progress.Since;
        Assert.Null(progress.Next(100, true, last.AddMinutes(4.9)).Reason);
        Assert.Mentions(progress.Next(100, true, last.AddMinutes(5)).Reason, "update", "5 min", "2 s");
        Assert.Null(progress.Next(101, true, last.AddMinutes(6)).Reason);
    }

    [Fact]
    public void Long_steps_are_no_alarm()
    {
        var progress = Train(updates: 3, each: TimeSpan.FromMinutes(4));
        Assert.Null(progress.Next(3, true, progress.Since.AddMinutes(39)).Reason);
        Assert.NotNull(progress.Next(3, true, progress.Since.AddMinutes(40)).Reason);
    }

    [Fact]
    public void The_first_update_has_more_time_because_workers_may_still_read_their_data()
    {
        var progress = TrialProgress.Start(_start);
        Assert.Null(progress.Next(0, true, _start.AddMinutes(14)).Reason);
        Assert.NotNull(progress.Next(0, true, _start.AddMinutes(15)).Reason);
    }

    [Fact]
    public void Time_in_which_a_known_problem_stops_the_trial_does_not_count()
    {
        var progress = Train(updates: 10, each: TimeSpan.FromSeconds(1));
        var diskIsFull = progress.Since.AddHours(2);
        (progress, var reason) = progress.Next(10, canTrain: false, diskIsFull);
        Assert.Null(reason);
        Assert.Null(progress.Next(10, true, diskIsFull.AddMinutes(4)).Reason);
        Assert.NotNull(progress.Next(10, true, diskIsFull.AddMinutes(5)).Reason);
    }

    private static TrialProgress Train(int updates, TimeSpan each)
    {
        var progress = TrialProgress.Start(_start);
        for (var update = 1; update <= updates; update++)
        {
            (progress, var reason) = progress.Next(update, true, _start + (each * update));
            Assert.Null(reason);
        }

        return progress;
    }
}
