using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Tests of the repeats with which a sweep confirms its best settings. A repeat that keeps failing counts as the worst result.</summary>
public sealed class ConfirmationTests
{
    private static readonly CollapseWatch _collapsed = new()
    {
        Found = new CollapseFinding(20, "the images of a condition are one image"),
    };

    [Fact]
    public void Settings_of_which_a_repeat_collapsed_do_not_win()
    {
        var state = PaperSweep.RunOn(4, Spec(), Lambda);
        var first = Repeats(state)[0];
        var second = Repeats(state)[1];
        Assert.Contains(TrialRanking.FindBest(state)!, first);

        // One repeat of the best settings collapses. The other repeats of these settings are still better than all repeats of the second-best
        // settings. But because of the collapse, the second-best settings win.
        var collapsed = first[0] with { Collapse = _collapsed };
        state = state with { Trials = TrialList.From(state.Trials).With([collapsed]) };
        Assert.Contains(TrialRanking.FindBest(state)!, second);
        Assert.Null(TrialRanking.Create(state).RankOf(collapsed));
    }

    [Fact]
    public void A_failed_repeat_is_run_again_and_counts_as_the_worst_if_it_keeps_failing()
    {
        // A repeat that fails only once is run again and then succeeds.
        var state = PaperSweep.RunOn(4, Spec(), Lambda, fails: trial => trial is { Repeats: not null, Run: 1 });
        Assert.Equal(20, state.Trials.Count(trial => trial.Phase == TrialPhase.Succeeded));
        Assert.Contains(TrialRanking.FindBest(state)!, Repeats(state)[0]);

        // If a repeat of the best settings fails every time, the second-best settings win.
        state = PaperSweep.RunOn(4, Spec(), Lambda, fails: trial => trial.Index == 14);
        Assert.Equal((TrialPhase.Failed, 3), (state.Trials[14].Phase, state.Trials[14].Run));
        Assert.Contains(TrialRanking.FindBest(state)!, Repeats(state)[1]);
    }

    [Fact]
    public void No_rule_halts_a_repeat()
    {
        var spec = Spec();
        spec.EarlyTerminate = new EarlyTerminate
        {
            Type = "median",
            MinSteps = 20,
            Eta = 3,
        };
        var state = PaperSweep.RunOn(2, spec, (trial, index) => Lambda(trial, index) + (10 * (index % 2)));
        Assert.Contains(state.Trials, trial => trial.Phase == TrialPhase.Stopped);
        Assert.All(state.Trials.Where(trial => trial.Repeats is not null), trial =>
            Assert.Equal(TrialPhase.Succeeded, trial.Phase)
        );
    }

    private static SweepSpec Spec()
    {
        var spec = Specs.Random(maxTrials: 14, maxConcurrent: 4);
        spec.Confirm = new Confirm { Top = 2, Seeds = 3 };
        return spec;
    }

    /// <summary>Returns the repeats of the best settings, then those of the second best.</summary>
    private static List<List<TrialRecord>> Repeats(CoordinatorState state) =>
        [
            .. state
                .Trials.Where(trial => trial.Repeats is not null)
                .GroupBy(trial => trial.Repeats)
                .Select(group => group.ToList()),
        ];

    private static double Lambda(TrialRecord trial, int index) => trial.Parameters.Fields["lambda_contra"].NumberValue;
}
