using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class MissingGoalTests
{
    private readonly TrialRecord _trial = new()
    {
        Index = 0,
        Parameters = new(),
        Phase = TrialPhase.Succeeded,
        Checkpoints =
        [
            Specs.Checkpoint(10, lossG: 1) with
            {
                Metrics = new() { ["loss_g"] = 1, ["psnr"] = double.NaN },
            },
        ],
    };

    [Fact]
    public void A_trial_that_has_finished_without_its_goal_names_its_metrics()
    {
        Assert.Mentions(MissingGoal.Warn("pnsr", _trial)!, "goal pnsr", "loss_g, psnr", "did you mean psnr?");
        Assert.Null(MissingGoal.Warn("psnr", _trial));
    }

    [Fact]
    public void A_checkpoint_that_was_not_measured_shows_nothing()
    {
        var checkpoint = _trial.Checkpoints[0];
        Assert.Null(MissingGoal.Warn("pnsr", _trial with { Checkpoints = [checkpoint with { HasMetrics = false }] }));
        Assert.Null(MissingGoal.Warn("pnsr", _trial with { Checkpoints = [checkpoint with { IsUnmeasured = true }] }));
    }

    [Theory]
    [InlineData(TrialPhase.Running)]
    [InlineData(TrialPhase.Failed)]
    public void The_goal_may_come_until_the_end_and_a_failure_has_its_own_reason(TrialPhase phase) =>
        Assert.Null(MissingGoal.Warn("pnsr", _trial with { Phase = phase }));
}
