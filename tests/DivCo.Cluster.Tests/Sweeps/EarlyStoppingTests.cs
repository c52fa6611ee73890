using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;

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

    private static double Lambda(TrialRecord trial, int index) => trial.Parameters.Fields["lambda_contra"].NumberValue;
}
