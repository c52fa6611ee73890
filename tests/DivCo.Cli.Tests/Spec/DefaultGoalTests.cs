using DivCo.Api.V1;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests.Spec;

/// <summary>The loops that a search may rank without a goal.</summary>
public sealed class DefaultGoalTests
{
    [Theory]
    [InlineData("train_loss", 1, false, null)]
    [InlineData("loss accuracy", 1, false, null)]
    [InlineData("loss_training_step accuracy", 1, false, null)]
    [InlineData("train_loss", 1, true, "goal={\"val_loss\": \"minimize\"}")]
    [InlineData("accuracy loss", 1, false, "goal={\"loss\": \"minimize\"}")]
    [InlineData("loss", 2, false, "2 optimizers")]
    [InlineData("", 1, false, "no number")]
    public void Only_a_plain_loss_ranks_a_search_and_a_single_training_needs_none(
        string returned,
        int optimizers,
        bool validates,
        string? refusal
    )
    {
        var first = new GoalCheck.FirstStep(returned.Split(' ', StringSplitOptions.RemoveEmptyEntries), optimizers);
        var spec = new SweepSpec { Trial = new() { Module = "train.py:main" } };
        var single = Check();
        Assert.Equal((0, 0), (single.Errors.Count, single.Refusals.Count));

        spec.Parameters["arguments.lr"] = new() { Values = { Value.ForNumber(1), Value.ForNumber(2) } };
        var refusals = Check().Refusals;
        Assert.Equal(refusal is null ? 0 : 1, refusals.Count);
        Assert.All(refusals, one => Assert.Mentions($"{one}", "goal", refusal!));

        CheckedSweep Check() => GoalCheck.Apply(new(ResolvedSpec.Of(spec)), validates, first);
    }
}
