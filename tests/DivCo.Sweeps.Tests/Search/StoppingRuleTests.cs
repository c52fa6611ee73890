using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Tests.Search;

public sealed class StoppingRuleTests
{
    [Theory]
    [InlineData("ordinary", 19)]
    [InlineData("late", 16)]
    [InlineData("collapse", 19)]
    [Trait("speed", "slow")]
    public void The_best_trial_survives_for_a_part_of_the_budget(string curves, int won)
    {
        var runs = Enumerable
            .Range(0, 20)
            .Select(seed => StoppingProblem.Run(StoppingRules.Get("asha"), curves, minSteps: 3, (ulong)seed))
            .ToList();

        // The simulated curves differ from those of the prototype, so the rule may need a few more reports than the prototype.
        Assert.InRange(runs.Select(run => run.Budget).Order().ElementAt(10), 0.2, SearchAnchors.Budget(curves) + 0.02);
        Assert.InRange(runs.Count(run => run.BestWon), won, 20);
    }

    [Fact]
    public void The_best_share_goes_on_and_others_wait_until_they_are_in_it()
    {
        var rule = StoppingRules.Get("asha");
        Curve[] trials = [.. Enumerable.Range(0, 5).Select(index => new Curve(index, 90, [(10, index)]))];
        Assert.Equal(
            [TrialAction.Continue, TrialAction.Pause, TrialAction.Pause, TrialAction.Pause, TrialAction.Pause],
            trials.Select(trial => rule.Decide(new Curves(trials, 10, 3, 10), trial).Action)
        );
        trials = [.. trials, new Curve(5, 90, [(10, 9)])];
        var decision = rule.Decide(new Curves(trials, 10, 3, 10), trials[1]);
        Assert.Equal((TrialAction.Continue, 10), (decision.Action, decision.Rung));
        Assert.Mentions(decision.Reason, "2", "6", "10", "2");
        Assert.Equal(TrialAction.Continue, rule.Decide(new Curves(trials, 20, 3, 10), trials[5]).Action);
    }

    [Fact]
    public void A_trial_that_passed_several_rungs_at_once_is_judged_at_each()
    {
        var rule = StoppingRules.Get("asha");

        // Trial 3 is in the best third at step 10, but last at step 30. Trial 4 is last at step 10, but best at step 30.
        Curve[] trials =
        [
            .. Enumerable
                .Range(0, 3)
                .Select(index => new Curve(index, 90, [(10, 3 + index), (30, 3 + index)]) { Rung = 30 }),
            new(3, 90, [(10, 1), (20, 1), (30, 9)]) { Rung = 0 },
            new(4, 90, [(10, 9), (20, 1), (30, 1)]) { Rung = 0 },
            new(5, 90, [(10, 8)]) { Rung = 10 },
        ];
        var curves = new Curves(trials, 10, 3, 10);
        Assert.Equal(
            (TrialAction.Pause, 30),
            (rule.Decide(curves, trials[3]).Action, rule.Decide(curves, trials[3]).Rung)
        );
        Assert.Equal(
            (TrialAction.Pause, 10),
            (rule.Decide(curves, trials[4]).Action, rule.Decide(curves, trials[4]).Rung)
        );
        Assert.Mentions(rule.Decide(curves, trials[4]).Reason, "rank 6 of 6", "step 10", "best 2");

        // Trial 5 was already compared at this rung and continues.
        Assert.Equal(TrialAction.Continue, rule.Decide(curves, trials[5]).Action);
    }

    [Fact]
    public void A_collapsed_trial_is_the_worst()
    {
        Curve[] trials =
        [
            new(0, 90, [(10, 0.1)]) { IsLost = true },
            .. Enumerable.Range(1, 5).Select(index => new Curve(index, 90, [(10, index), (30, index)])),
        ];
        Assert.StartsWith(
            "rank 1 of 6 at step 30",
            StoppingRules.Get("asha").Decide(new Curves(trials, 10, 3, 10), trials[1]).Reason,
            StringComparison.Ordinal
        );
        Assert.Equal(double.PositiveInfinity, trials[0].ScoreAt(30));
    }

    [Fact]
    public void A_front_has_the_trials_that_no_other_beats()
    {
        double[][] scores =
        [
            [1, 4],
            [2, 2],
            [4, 1],
            [3, 3],
            [2, 2],
            [double.NaN, 0],
        ];
        Assert.Equal([0, 1, 2], Goals.Front(scores));
    }
}
