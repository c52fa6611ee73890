using DivCo.Engine.Training;

namespace DivCo.Training.Tests.Loop;

public sealed class RecoveryClockTests
{
    [Theory]
    [InlineData(0.001, 10, true)]
    [InlineData(0.045, 7, true)]
    [InlineData(5, 10, true)]
    [InlineData(2, 100_000, false)]
    [InlineData(45, 10, false)]
    public void A_state_is_saved_after_about_ten_minutes_and_with_a_report_if_one_is_near(
        double seconds,
        int reportEvery,
        bool isReported
    )
    {
        var stepTime = TimeSpan.FromSeconds(seconds);
        var step = 0;
        var plan = new RecoveryPlan(IsDue: false, NextStep: 1);
        while (!plan.IsDue)
        {
            Assert.True(plan.NextStep > step);
            step = plan.NextStep;
            plan = RecoveryPlan.Create(step, reportEvery, step * stepTime, stepTime, TimeSpan.FromMinutes(10));
        }

        Assert.InRange(step * seconds / 60, 9, 10.5);
        Assert.Equal(isReported, step % reportEvery == 0);
    }

    [Fact]
    public void The_unsaved_time_of_one_rank_makes_all_save_once_and_no_run_measures_that_step()
    {
        var config = TestTrials.Config(2) with { Steps = 3, CheckpointEvery = 3 };
        using var folder = new TrainingFolder();
        Ranks.Run(2, communicator =>
        {
            using var replica = folder.Replica(config);
            replica.Reset();
            replica.UnsavedTime = TimeSpan.FromHours(communicator.Rank);
            return TrainingLoop.Run(folder.Rank(replica, communicator), default);
        });
        Assert.Equal([(1, false), (3, true)], ListSampled());

        var expected = folder.StateHash;
        Directory.Delete(folder.Written[^1].Path, recursive: true);
        folder.Run(config, 1, resumeFrom: folder.Written[0].Name);
        Assert.Equal(expected, folder.StateHash);
        Assert.Equal([(1, false), (3, true)], ListSampled());
        Assert.Single(Directory.GetFiles(folder.Samples));

        IEnumerable<(int, bool)> ListSampled() =>
            folder.Written.Select(one => (one.Manifest.Step, one.HasSampleMetrics));
    }
}
