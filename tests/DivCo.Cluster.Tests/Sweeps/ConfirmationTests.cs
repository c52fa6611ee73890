using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Tests of the pair that <c>confirm</c> names, and of its repeats. In these grids, the weight 0 is the baseline.</summary>
public sealed class ConfirmationTests
{
    [Theory]
    [InlineData(new[] { 1.0, 2, 3 }, 3, 2)]
    [InlineData(new[] { 0.0, 1, 2, 3 }, 3, 0)]
    public void The_winner_and_its_rival_take_turns_with_new_seeds(double[] weights, double winner, double rival)
    {
        var state = PaperSweep.Run(CreateGrid(weights), PreferHeavy);
        var repeats = state.Trials.Skip(weights.Length).ToList();
        Assert.Equal([winner, rival, winner, rival, winner, rival, winner, rival], repeats.Select(Weight));
        Assert.Equal(
            1 + 8,
            state.Trials.Select(trial => SweepPlan.Resolve(state.Spec!, trial).Seed).Distinct().Count()
        );
        Assert.All(repeats, trial =>
            Assert.Equal(new(repeats[0].Repeats!.Value, repeats[1].Repeats!.Value), trial.Pair)
        );
        Assert.Mentions(SeedComparison.Create(state).Verdict, "beats", rival == 0 ? "baseline" : "runner-up");
    }

    [Fact]
    public void A_baseline_that_wins_is_still_the_rival()
    {
        var state = PaperSweep.Run(CreateGrid(0, 1, 2), (trial, index) => Weight(trial) + (index / 1000.0));
        var test = SeedComparison.Create(state).Test!;
        Assert.Equal((1, 0, 1.0, false), (test.Winner, test.Rival, test.PValue, test.HasLead));
        Assert.Equal(0, Weight(TrialRanking.FindBest(state)!));
    }

    [Fact]
    public void A_baseline_that_has_collapsed_is_still_the_rival()
    {
        var state = PaperSweep.Run(CreateGrid(0, 1, 2), PreferHeavy);
        state = state.With([state.Trials[0] with { Collapse = new() { Found = new(20, "alike") } }]);
        Assert.Equal(new(2, 0), Confirmation.ChoosePair(state));
    }

    [Fact]
    public void A_repeat_that_keeps_failing_leaves_the_verdict_open_until_it_is_resumed()
    {
        var state = PaperSweep.RunOn(2, CreateGrid(0, 1), PreferHeavy, fails: one => one is { Index: > 1, Run: 1 });
        Assert.True(SeedComparison.Create(state).Test!.HasLead);

        // It's a repeat of the rival, so the winner would profit from counting it as the worst.
        state = PaperSweep.RunOn(2, CreateGrid(0, 1), PreferHeavy, fails: trial => trial.Index == 3);
        Assert.Equal((TrialPhase.Failed, 3), (state.Trials[3].Phase, state.Trials[3].Run));
        Assert.False(SeedComparison.Create(state).Test!.HasPValue);
        Assert.True(SeedComparison.Create(Finish(SweepControl.Resume(state, index: null))).Test!.HasLead);
    }

    [Fact]
    public void No_rule_halts_a_repeat()
    {
        var spec = Specs.Random(maxTrials: 14, maxConcurrent: 4);
        spec.Confirm = true;
        spec.EarlyTerminate = new EarlyTerminate
        {
            Type = "median",
            MinSteps = 20,
            Eta = 3,
        };
        var state = PaperSweep.RunOn(2, spec, (trial, index) => Weight(trial) + (10 * (index % 2)));
        Assert.Contains(state.Trials, trial => trial.Phase == TrialPhase.Stopped);
        Assert.Equal(8, state.Trials.Count(trial => trial is { Repeats: not null, Phase: TrialPhase.Succeeded }));
    }

    [Fact]
    public void A_pair_is_tested_once_and_a_new_winner_gets_a_test_that_says_it_is_the_second()
    {
        var spec = CreateGrid(0, 2, 3);
        spec.ClearConfirm();
        var state = PaperSweep.Run(spec, PreferHeavy);
        Assert.Null(SeedComparison.Create(state).Test);

        state = Finish(SweepExtension.Extend(state, spec: null, moreTrials: 0, confirms: true).State!);
        var first = SeedComparison.Create(state);
        Assert.Mentions(state.Reason, "11 succeeded of 11");
        Assert.NotNull(SweepExtension.Extend(state, spec: null, moreTrials: 0, confirms: true).Refusal);

        state = Finish(SweepExtension.Extend(state, CreateGrid(0, 1, 2, 3), moreTrials: 0).State!);
        Assert.Equal((12, first.Verdict), (state.Trials.Count, SeedComparison.Create(state).Verdict));

        // The baseline gets new seeds too: its old ones may be the reason for going on.
        state = Finish(SweepExtension.Extend(state, CreateGrid(0, 1, 2, 3, 4), moreTrials: 0).State!);
        Assert.Equal([4, 4, 0, 4, 0, 4, 0, 4, 0], state.Trials.Skip(12).Select(Weight));
        Assert.Mentions(SeedComparison.Create(state).Verdict, "lambda_contra=4 beats", "0.014", "2 such tests");
    }

    [Fact]
    public void Repeats_that_train_on_after_their_verdict_count_as_another_test()
    {
        var state = PaperSweep.Run(CreateGrid(0, 1), PreferHeavy);
        var kept = state.Trials.Select(trial =>
            KeptTrials.Keep(trial, [trial.Checkpoints[^1] with { Metrics = [] }], changedFrom: "old")
        );
        var successor = KeptTrials.Begin(state, state.Spec!, [.. kept], DateTimeOffset.UnixEpoch);
        Assert.Equal((1, 2), (Confirmation.CountTests(state), Confirmation.CountTests(successor)));
        Assert.False(SeedComparison.Create(successor).Test!.HasLead);
    }

    [Fact]
    public void Repeats_without_a_recorded_pair_prove_nothing()
    {
        var state = PaperSweep.Run(CreateGrid(0, 1), PreferHeavy);
        var comparison = SeedComparison.Create(state.With(state.Trials.Select(trial => trial with { Pair = null })));
        Assert.Null(comparison.Test);
        Assert.Equal(2, comparison.Means.Count);
    }

    [Fact]
    public void A_sweep_with_one_setting_is_refused()
    {
        var spec = CreateGrid(1);
        spec.Parameters.Clear();
        Assert.Contains(SweepSpecRules.Check(ResolvedSpec.Of(spec)), violation => violation.Field == "confirm");
    }

    internal static double Weight(TrialRecord trial) => trial.Parameters.Fields["lambda_contra"].NumberValue;

    internal static SweepSpec CreateGrid(params double[] weights)
    {
        var spec = Specs.Random(maxTrials: weights.Length);
        spec.Method = "grid";
        spec.Confirm = true;
        spec.Parameters.Clear();
        spec.Parameters["lambda_contra"] = new() { Values = { weights.Select(Value.ForNumber) } };
        return ResolvedSpec.Of(spec).Complete;
    }

    private static double PreferHeavy(TrialRecord trial, int index) => (index / 1000.0) - Weight(trial);

    private static CoordinatorState Finish(CoordinatorState state)
    {
        for (state = SweepPlan.Next(state); !state.Phase.HasEnded(); state = SweepPlan.Next(state))
        {
            Assert.Equal("", SeedComparison.Create(state).Verdict);
            state = PaperSweep.Report(state, turn: 0, PreferHeavy);
        }

        return state;
    }
}
