using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Tests of a search that goes on after a change. Trial 0 had succeeded, 1 was stopped early, 2 had failed, and 3 has no checkpoint.</summary>
public sealed class KeptTrialsTests
{
    [Fact]
    public void Nothing_trains_until_all_trials_are_checked_and_then_each_has_its_old_place()
    {
        var state = Begin();
        Assert.Equal([null, 30, 50], state.Live().Select(trial => trial.PauseStep));
        Assert.Null(TrialRanking.FindBest(state));
        state = Pass(Pass(state, 0), 2);
        Assert.Equal(1, Assert.Single(state.Live()).Index);

        state = Pass(state, 1);
        Assert.False(state.ChecksKeptTrials);
        Assert.Equal([2, 3, 4], state.Live().Select(trial => trial.Index));
        Assert.All(state.Live(), trial => Assert.Null(trial.PauseStep));
        Assert.Equal(TrialHalt.Stop, state.Trials[1].Halt);
        Assert.Equal([100, 30, 50], state.Trials.SelectMany(trial => trial.Changes).Select(change => change.Step));
        Assert.Equal(
            [true, false, false],
            state.Trials.Take(3).Select(trial => trial.LastCheckedStep == TrialRecord.NeverCheck)
        );
    }

    [Theory]
    [InlineData(1, true)]
    [InlineData(2, false)]
    public void Old_values_only_count_if_the_new_code_measures_alike(double value, bool counts)
    {
        var state = Pass(Pass(Pass(Begin(), 0, value), 1, value), 2, value);
        Assert.Equal(counts ? [10, 100] : [100], state.Trials[0].Values.Select(one => one.Step));
        Assert.Equal(counts, TrialScores.BuildCurves(state).Trials[0].IsComparableAt(10));
    }

    [Fact]
    public void One_failed_proof_ends_the_sweep_and_a_resume_checks_the_rest()
    {
        var state = Report(Pass(Begin(), 0), 1, TrialPhase.Failed);
        Assert.True(state.Trials[2].Stop);
        state = Report(state, 2, TrialPhase.Stopped);
        Assert.Equal((SweepPhase.Failed, true), (state.Phase, state.ChecksKeptTrials));

        state = SweepPlan.Next(SweepControl.Resume(state, index: null));
        Assert.Equal([30, 50], state.Live().Select(trial => trial.PauseStep));
        Assert.False(Pass(Pass(state, 1), 2).ChecksKeptTrials);
    }

    [Theory]
    [InlineData(MetricVersion.Current - 1, true)]
    [InlineData(MetricVersion.Current, false)]
    [InlineData(MetricVersion.Current + 1, true)]
    public void Metrics_of_another_version_halt_a_sweep_but_not_its_successor(int version, bool halts)
    {
        var state = SweepPlan.Next(SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch));
        var measured = Specs.Checkpoint(10, 1) with { Metrics = new() { [MetricNames.ImageDistance] = 1 } };
        var old = state.With([state.Trials[0] with { Checkpoints = [measured] }]) with { MetricsVersion = version };
        Assert.Equal(halts, SweepControl.FindOutdatedMetrics(old, "old") is not null);

        var successor = KeptTrials.Begin(old, old.Spec!, old.Trials, DateTimeOffset.UnixEpoch);
        Assert.Null(SweepControl.FindOutdatedMetrics(successor, "old"));
    }

    [Fact]
    public void Each_successor_has_its_own_time_and_that_of_the_first_submission()
    {
        var start = DateTimeOffset.UnixEpoch;
        var first = SweepPlan.Create(Specs.Random(), start);
        var second = KeptTrials.Begin(first, first.Spec!, [], start.AddDays(1));
        var third = KeptTrials.Begin(second, first.Spec!, [], start.AddDays(2));
        Assert.Equal((start, start.AddDays(2)), (third.FirstSubmittedAt, third.SubmittedAt));
    }

    private static CoordinatorState Begin()
    {
        var spec = ResolvedSpec
            .Of(
                new SweepSpec(Specs.Random(maxTrials: 5, maxConcurrent: 4))
                {
                    EarlyTerminate = new() { Type = "median" },
                }
            )
            .Complete;
        var old = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        TrialRecord[] trials =
        [
            Keep(old.Trials[0] with { Phase = TrialPhase.Succeeded }, 100),
            Keep(old.Trials[1] with { Phase = TrialPhase.Stopped, Halt = TrialHalt.Stop }, 30),
            Keep(old.Trials[2] with { Phase = TrialPhase.Failed }, 50),
            KeptTrials.Keep(old.Trials[3] with { Phase = TrialPhase.Failed }, [], "old/3"),
        ];
        var found = KeptTrials.Begin(old, spec, trials, DateTimeOffset.UnixEpoch);
        return SweepPlan.Next(SweepControl.Submit(found, spec, DateTimeOffset.UnixEpoch, trace: null));

        static TrialRecord Keep(TrialRecord trial, int step) =>
            KeptTrials.Keep(
                trial with
                {
                    Values = [new(10, [5]), new(step, [1])],
                },
                [Specs.Checkpoint(step, 1) with { HasMetrics = false }],
                $"old/{trial.Index}"
            );
    }

    private static CoordinatorState Pass(CoordinatorState state, int index, double value = 1) =>
        Report(
            state,
            index,
            index == 0 ? TrialPhase.Succeeded : TrialPhase.Stopped,
            Specs.Checkpoint(state.Trials[index].Checkpoints[^1].Step, value)
        );

    private static CoordinatorState Report(
        CoordinatorState state,
        int index,
        TrialPhase phase,
        params CheckpointEntry[] proposals
    )
    {
        Dictionary<int, TrialReport> reports = new()
        {
            [index] = Specs.Report(phase, state.Trials[index].Run, proposals),
        };
        return SweepPlan.Next(SweepPlan.ApplyReports(state, reports));
    }
}
