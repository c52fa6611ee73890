using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class TimeLimitsTests
{
    /// <summary>The sweep runs for 1.5 hours, is stopped overnight, and runs for another half hour. The night doesn't count.</summary>
    [Fact]
    public void A_sweep_stops_at_its_time_limit_and_continues_if_that_is_raised()
    {
        var spec = Specs.Random();
        spec.Limits.MaxHours = 2;
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        state = SweepPlan.Next(Report(At(state, hours: 1), TrialPhase.Running));
        Assert.Equal(SweepPhase.Running, state.Phase);
        state = SweepPlan.Next(SweepControl.Stop(At(state, hours: 1.5), (int?)null));
        state = SweepPlan.Next(Report(state, TrialPhase.Stopped));
        Assert.Equal(SweepPhase.Stopped, state.Phase);

        state = SweepPlan.Next(SweepControl.Resume(At(state, hours: 12), null));
        state = SweepPlan.Next(Report(At(state, hours: 12.4), TrialPhase.Running));
        Assert.Equal(SweepPhase.Running, state.Phase);
        state = SweepPlan.Next(At(state, hours: 12.5));
        Assert.All(state.Live(), trial => Assert.Equal((true, TrialHalt.Time), (trial.Stop, trial.Halt)));
        Assert.All(state.Live(), trial => Assert.Equal(State.CutShort, SweepPlan.CreateOrder(state, trial).StopsAs));
        state = SweepPlan.Next(Report(state, TrialPhase.Stopped));
        Assert.Equal((SweepPhase.Succeeded, 2), (state.Phase, state.Trials.Count));
        Assert.StartsWith("reached limits.max_hours (2)", state.Reason, StringComparison.Ordinal);

        // The sweep can only continue with a higher time limit. Its trials then continue from their checkpoints.
        Assert.Contains(
            "--set limits.max_hours=4",
            SweepControl.FindResumeRefusal(state, null),
            StringComparison.Ordinal
        );
        Assert.Contains(
            "--set limits.max_hours=4",
            SweepExtension.Extend(state, null, moreTrials: 1).Refusal,
            StringComparison.Ordinal
        );
        var (more, refusal) = SweepExtension.Extend(
            At(state, hours: 20),
            null,
            moreTrials: 0,
            new Limits { MaxHours = 3, MaxConcurrent = 3 },
            priority: 5
        );
        Assert.Null(refusal);
        state = SweepPlan.Next(more!);
        Assert.Equal(
            (SweepPhase.Running, 3, 5),
            (state.Phase, state.Live().Count(), SweepPlan.CreateOrder(state, state.Trials[0]).Resources.Priority)
        );
        Assert.Equal([2, 2, 1], state.Trials.Select(trial => trial.Run - (trial.Index < 2 ? 1 : 0)));
    }

    [Fact]
    public void A_trial_stops_when_it_has_trained_as_long_as_it_may_and_counts_with_its_last_value()
    {
        var spec = Specs.Random(maxTrials: 3, maxConcurrent: 1);
        spec.Limits.MaxTrialHours = 0.5;
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));

        // Only what the trial reports as training counts, not the night in which all servers were down.
        state = SweepPlan.Next(Report(At(state, hours: 3), TrialPhase.Running, 20));
        state = SweepPlan.Next(Report(At(state, hours: 15), TrialPhase.Running, 40, trainedHours: 0.4));
        Assert.False(state.Trials[0].Stop);
        state = SweepPlan.Next(Report(At(state, hours: 15.1), TrialPhase.Running, 45, trainedHours: 0.5));
        Assert.True(state.Trials[0].Stop);
        state = SweepPlan.Next(Report(state, TrialPhase.Stopped, 50));
        Assert.Equal(
            (TrialPhase.Stopped, "reached limits.max_trial_hours (0.5)"),
            (state.Trials[0].Phase, state.Trials[0].Reason)
        );
        Assert.Equal((50, 2), (state.Trials[0].Values[^1].Step, state.Trials.Count));
        Assert.Equal(0, TrialRanking.FindBest(state)!.Index);
    }

    private static CoordinatorState At(CoordinatorState state, double hours) =>
        state with
        {
            DecidedAt = DateTimeOffset.UnixEpoch.AddHours(hours),
        };

    private static CoordinatorState Report(
        CoordinatorState state,
        TrialPhase phase,
        int step = 10,
        double trainedHours = 0
    ) =>
        SweepPlan.ApplyReports(
            state,
            state
                .Live()
                .ToDictionary(
                    trial => trial.Index,
                    trial =>
                        Specs.Report(phase, trial.Run, Specs.Checkpoint(step, 1)) with
                        {
                            Times = new() { Until = state.DecidedAt, Training = TimeSpan.FromHours(trainedHours) },
                        }
                )
        );
}
