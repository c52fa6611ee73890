using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class MissingGoalTests
{
    private readonly TrialRecord _trial = new()
    {
        Index = 0,
        Parameters = new(),
        Phase = TrialPhase.Running,
        Checkpoints =
        [
            Specs.Checkpoint(10, lossG: 1) with
            {
                Metrics = new() { ["loss_g"] = 1, ["psnr"] = double.NaN },
            },
        ],
    };

    [Fact]
    public void The_first_checkpoint_with_metrics_shows_a_mistyped_goal()
    {
        Assert.Mentions(MissingGoal.Warn("pnsr", _trial)!, "goal pnsr", "psnr, loss_g", "did you mean psnr?");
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
    [InlineData("loss_d")]
    [InlineData("precision")]
    public void A_loss_or_the_result_of_an_evaluation_may_come_until_the_end(string goal)
    {
        Assert.Null(MissingGoal.Warn(goal, _trial));
        Assert.Mentions(MissingGoal.Warn(goal, _trial with { Phase = TrialPhase.Succeeded })!, goal);
    }
}
