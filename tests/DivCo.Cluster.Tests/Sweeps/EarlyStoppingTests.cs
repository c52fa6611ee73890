using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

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
    [InlineData(1, 1)]
    [InlineData(2, 1)]
    [InlineData(2, 2)]
    [InlineData(5, 1)]
    [InlineData(5, 2)]
    public void A_population_is_replaced_on_any_number_of_devices(int devices, int checkpoints)
    {
        var spec = Specs.Random(maxTrials: 8, maxConcurrent: 5);
        spec.Method = "pbt";
        spec.EarlyTerminate = null;
        spec = SweepDefaults.Apply(spec);
        spec.EarlyTerminate.MinSteps = 20;
        Assert.Empty(SweepSpecRules.Check(spec));
        var state = PaperSweep.RunOn(devices, spec, Lambda, checkpoints);
        Assert.Equal((SweepPhase.Succeeded, 8), (state.Phase, state.Trials.Count));
        Assert.Equal(5, state.Trials.Count(trial => trial.Phase == TrialPhase.Succeeded));
        Assert.Equal(3, state.Trials.Count(trial => trial.Origin is not null));

        // Each stopped trial was the worst of those that had reached the same step.
        Assert.All(state.Trials.Where(trial => trial.Halt == TrialHalt.Stop), trial =>
            Assert.Matches(@"^rank (\d) of \1 .*step \d+.*replaces", trial.Reason)
        );
    }

    [Fact]
    public void A_member_that_failed_is_replaced_and_nobody_waits_for_it()
    {
        var spec = Specs.Random(maxTrials: 7, maxConcurrent: 5);
        spec.Method = "pbt";
        spec.EarlyTerminate = null;
        spec = SweepDefaults.Apply(spec);
        spec.EarlyTerminate.MinSteps = 40;
        var state = PaperSweep.RunOn(2, spec, Lambda, fails: trial => trial is { Index: 1, Step: 0 });
        Assert.Equal((SweepPhase.Succeeded, 7), (state.Phase, state.Trials.Count));
        Assert.Equal(5, state.Trials.Count(trial => trial.Phase == TrialPhase.Succeeded));
    }

    private static double Lambda(TrialRecord trial, int index) => trial.Parameters.Fields["lambda_contra"].NumberValue;
}
