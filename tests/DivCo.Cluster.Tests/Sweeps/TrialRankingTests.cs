using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>The ranking of trials from best to worst, which must be the same in every list.</summary>
public sealed class TrialRankingTests
{
    private static readonly SweepSpec _spec = Specs.Random(maxTrials: 20);

    [Fact]
    public void A_failed_collapsed_or_diverged_trial_has_no_place_whatever_its_last_value_was()
    {
        var state = State(
            Trial(0, 0.5),
            Trial(1, 0.1) with
            {
                Phase = TrialPhase.Failed,
            },
            Trial(2, 0.1) with
            {
                Collapse = new CollapseWatch { Found = new CollapseFinding(100, "loss_d is no number any more") },
            },
            Trial(3, double.NaN),
            Trial(4, 0.4)
        );
        var ranking = TrialRanking.Create(state);
        Assert.Equal([4, 0], ranking.Trials.Select(trial => trial.Index));
        Assert.Equal([2, null, null, null, 1], state.Trials.Select(ranking.RankOf));
        Assert.Equal(4, TrialRanking.FindBest(state)!.Index);
        Assert.Equal([4, 0, 1, 2, 3], Pages(state));
    }

    [Fact]
    public void Values_of_earlier_steps_come_after_those_of_the_last_one()
    {
        // Trial 1 was stopped at step 20 and has the lowest loss of all. Trial 2 was stopped at step 60.
        var state = State(
            Trial(0, 0.5),
            Trial(1, 0.1, step: 20) with
            {
                Phase = TrialPhase.Stopped,
                Halt = TrialHalt.Pause,
                PrunedAt = 20,
            },
            Trial(2, 0.3, step: 60) with
            {
                Phase = TrialPhase.Stopped,
                Halt = TrialHalt.Pause,
                PrunedAt = 60,
            },
            Trial(3, 0.6)
        );
        Assert.Equal([0, 3, 2, 1], Pages(state));
        Assert.Equal([0, 3], TrialRanking.GetComparableTrials(state).Select(trial => trial.Index));
    }

    [Fact]
    public void A_trial_that_was_stopped_early_is_not_on_the_Pareto_front()
    {
        var spec = _spec.Clone();
        spec.Goal.Clear();
        spec.Goal.Add([
            new Metric { Name = "loss_g", Direction = "minimize" },
            new Metric { Name = "diversity", Direction = "maximize" },
        ]);
        var state = State(Trial(0, 0.5, 0.2), Trial(1, 0.1, 0.9, step: 20), Trial(2, 0.6, 0.3)) with { Spec = spec };
        Assert.Equal([0, 2], TrialRanking.FindFront(state).Select(member => member.Trial.Index));
    }

    /// <summary>Returns the trials in the order in which the API lists them by value, read in pages of one trial.</summary>
    private static List<int> Pages(CoordinatorState state)
    {
        List<int> seen = [];
        var request = new ListTrialsRequest { PageSize = 1, OrderBy = TrialPages.ByValue };
        do
        {
            var (page, next) = TrialPages.GetPage(request, state.Trials, TrialRanking.Create(state), (_, _) => true);
            seen.AddRange(page.Select(trial => trial.Index));
            request.PageToken = next;
        } while (request.PageToken != "");
        return seen;
    }

    private static CoordinatorState State(params TrialRecord[] trials) =>
        SweepPlan.Create(_spec, DateTimeOffset.UnixEpoch) with
        {
            Trials = trials,
        };

    private static TrialRecord Trial(int index, double value, int step = 100) => Trial(index, [value], step);

    private static TrialRecord Trial(int index, double first, double second, int step = 100) =>
        Trial(index, [first, second], step);

    private static TrialRecord Trial(int index, double[] values, int step) =>
        new()
        {
            Index = index,
            Parameters = new Struct(),
            Phase = step == 100 ? TrialPhase.Succeeded : TrialPhase.Stopped,
            Values = [new StepValues(step, values)],
        };
}
