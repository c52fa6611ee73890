using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>What a sweep does with trials whose checkpoints a user has deleted.</summary>
public sealed class DeletedTrialTests
{
    private readonly CoordinatorState _ended = PaperSweep.Run(Specs.Random(), (trial, _) => trial.Index);

    [Fact]
    public void A_deleted_trial_loses_its_rank_and_the_others_keep_their_order()
    {
        var order = TrialRanking.Create(_ended).Trials.Select(trial => trial.Index).ToList();
        var state = SweepControl.MarkDeleted(_ended, [order[0]]);

        Assert.True(SweepPlan.IsDecision(_ended, state));
        Assert.Equal(order[1..], TrialRanking.Create(state).Trials.Select(trial => trial.Index));
        Assert.Equal(order[1], TrialRanking.FindBest(state)!.Index);
    }

    [Theory]
    [InlineData(TrialPhase.Succeeded, TrialHalt.None)]
    [InlineData(TrialPhase.Failed, TrialHalt.None)]
    [InlineData(TrialPhase.Stopped, TrialHalt.None)]
    [InlineData(TrialPhase.Stopped, TrialHalt.Pause)]
    [InlineData(TrialPhase.Stopped, TrialHalt.Time)]
    public void Nothing_trains_a_deleted_trial_again(TrialPhase phase, TrialHalt halt)
    {
        var trials = TrialList.From(_ended.Trials).With([_ended.Trials[2] with { Phase = phase, Halt = halt }]);
        var state = SweepControl.MarkDeleted(_ended with { Trials = trials }, [2]);

        Assert.NotNull(SweepControl.Resume(state, 2, null, inexact: true).Refusal);
        Assert.All([SweepControl.Resume(state, null), SweepControl.Reopen(state, "extended")], continued =>
        {
            var next = SweepPlan.Next(continued);
            Assert.Equal(
                (SweepPhase.Succeeded, state.Trials.Count, 1),
                (next.Phase, next.Trials.Count, next.Trials[2].Run)
            );
        });
    }
}
