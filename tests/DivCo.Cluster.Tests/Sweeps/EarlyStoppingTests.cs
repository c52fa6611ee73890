using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>
/// Early-stopping rules, which compare running trials. They must work with any number of devices and no matter when checkpoints arrive.
/// </summary>
public sealed class EarlyStoppingTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void Every_rung_is_judged_however_many_checkpoints_arrive_at_once(int checkpoints)
    {
        var spec = Specs.Random(maxTrials: 27, maxConcurrent: 2);
        spec.EarlyTerminate = new EarlyTerminate
        {
            Type = "asha",
            MinSteps = 20,
            Eta = 3,
        };
        var state = PaperSweep.RunOn(2, spec, Lambda, checkpoints);
        Assert.Equal((SweepPhase.Succeeded, 27), (state.Phase, state.Trials.Count));
        Assert.Equal(state.Trials.MinBy(trial => Lambda(trial, 0))!.Index, TrialRanking.FindBest(state)!.Index);

        // The rule lets one trial in three continue past step 20. Two control trials always
        // continue, and some trials are already past step 20 when the rule compares them.
        Assert.InRange(state.Trials.Count(trial => trial.Phase == TrialPhase.Succeeded), 3, 12);
        Assert.InRange(state.Trials.Sum(trial => trial.Step), 27 * 20, 27 * (20 * checkpoints) + (12 * 100));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(4)]
    [InlineData(8)]
    public void The_best_trial_finishes_however_few_trials_there_are(int trials)
    {
        var spec = Specs.Random(maxTrials: trials, maxConcurrent: 2);
        spec.EarlyTerminate = new EarlyTerminate
        {
            Type = "asha",
            MinSteps = 20,
            Eta = 3,
        };
        var state = PaperSweep.RunOn(2, spec, Lambda, 1);
        Assert.Equal(TrialPhase.Succeeded, state.Trials.MinBy(trial => Lambda(trial, 0))!.Phase);

        // With so few trials, only one that is the best when it reaches a rung goes on.
        var finished = state.Trials.Count(trial => trial.Phase == TrialPhase.Succeeded);
        Assert.InRange(finished, 1, Math.Max(2, trials / 2));
    }

    [Fact]
    public void Patience_alone_halts_no_trial_and_one_that_it_has_ended_is_ranked_by_its_value()
    {
        var spec = Specs.Random(maxTrials: 2, maxConcurrent: 2);
        spec.EarlyTerminate = new EarlyTerminate { Patience = 1 };
        var state = SweepPlan.Next(SweepPlan.Create(ResolvedSpec.Of(spec).Complete, DateTimeOffset.UnixEpoch));
        Assert.False(state.Spec!.EarlyTerminate.HasType);
        Assert.Equal(spec.EarlyTerminate, SweepPlan.CreateOrder(state, state.Trials[0]).EarlyTerminate);

        var reports = new Dictionary<int, TrialReport> { [0] = End(spec.Trial.Steps, 2), [1] = End(40, 1) };
        state = SweepPlan.Next(SweepPlan.ApplyReports(state, reports));
        Assert.Equal((SweepPhase.Succeeded, 1), (state.Phase, TrialRanking.FindBest(state)!.Index));

        var longer = new SweepSpec(state.Spec) { EarlyTerminate = new() { Patience = 2 } };
        Assert.Single(SweepExtension.Check(state, longer));

        static TrialReport End(int step, double value) =>
            Specs.Report(TrialPhase.Succeeded, 1, Specs.Checkpoint(step, value)) with
            {
                Step = step,
            };
    }

    private static double Lambda(TrialRecord trial, int index) => trial.Parameters.Fields["lambda_contra"].NumberValue;
}
