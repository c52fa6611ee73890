using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using Google.Protobuf.WellKnownTypes;
using MathNet.Numerics.Distributions;
using static DivCo.Cluster.Tests.Sweeps.ConfirmationTests;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Only seeds can show that settings differ.</summary>
public sealed class SeedComparisonTests
{
    private const double Lost = double.NaN;
    private const int Searches = 2000;

    [Fact]
    public void Searched_seeds_give_means_but_no_test()
    {
        double[][] values =
        [
            [0.12, 0.13, 0.14],
            [0.01, 1.5, 2.5],
        ];
        var spec = CreateGrid(1, 2);
        spec.ClearConfirm();
        spec.Parameters["seed"] = new() { Values = { Value.ForNumber(0), Value.ForNumber(1), Value.ForNumber(2) } };
        spec.Limits.MaxTrials = 6;
        var state = PaperSweep.Run(spec, (trial, _) =>
            values[(int)Weight(trial) - 1][(int)trial.Parameters.Fields["seed"].NumberValue]
        );
        Assert.Equal([1, 1, 1, 2, 2, 2], TrialRanking.Create(state).Trials.Select(Weight));

        // A seed that was trained twice counts once.
        var comparison = SeedComparison.Create(state.With([state.Trials[0] with { Index = 6 }]));
        Assert.Null(comparison.Test);
        Assert.Equal(3, comparison.Means[0].Seeds);
        Assert.Equal(0.13, comparison.Means[0].Mean, 1e-12);
        Assert.Equal(0.01 / Math.Sqrt(3), comparison.Means[0].Error, 1e-12);
    }

    /// <param name="splits">Of the 70 ways to choose four of the eight values, those that are at least as good as the winner's.</param>
    [Theory]
    [InlineData(new[] { 1.0, 2, 3, 4 }, new[] { 5.0, 6, 7, 8 }, 1, true)]
    [InlineData(new[] { 1.0, 2, 3, 10 }, new[] { 8.0, 9, 20, 30 }, 3, true)]
    [InlineData(new[] { 1.0, 2, 3, 6 }, new[] { 4.0, 5, 7, 8 }, 4, false)]
    [InlineData(new[] { 0.1, 0.2, 0.3, 0.7 }, new[] { 0.7, 0.7, 0.7, 0.8 }, 4, false)]
    [InlineData(new[] { 0.0, 0, 0, 0 }, new[] { 1.0, 2, 1, 3 }, 1, true)]
    [InlineData(new[] { 1.0, 2, 3, Lost }, new[] { 50.0, 60, 70, 80 }, 36, false)]
    [InlineData(new[] { 1.0, 2, 3, 4 }, new[] { Lost, Lost, Lost, Lost }, 1, true)]
    [InlineData(new[] { 1.0, 2, 3, 4 }, new[] { 0.1, 0.2, Lost, Lost }, 15, false)]
    public void A_lead_needs_at_most_three_splits_that_are_as_good(
        double[] winner,
        double[] rival,
        int splits,
        bool hasLead
    )
    {
        var comparison = SeedComparison.Create(Confirm(winner, rival));
        Assert.Equal(splits / 70.0, comparison.Test!.PValue, 1e-12);
        Assert.Equal(hasLead, comparison.Test.HasLead);
        Assert.Equal(hasLead, comparison.Verdict.Contains("beats the baseline", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData(6, false)]
    [InlineData(60, true)]
    public void The_verdict_says_if_the_rival_has_become_the_best(double last, bool isBest)
    {
        var verdict = SeedComparison.Create(Confirm([1, 2, 3, last], [4, 5, 7, 8])).Verdict;
        Assert.Equal(isBest, verdict.Contains("the baseline did better", StringComparison.Ordinal));
    }

    [Fact]
    public void A_collapsed_repeat_counts_as_the_worst_whatever_its_value()
    {
        var state = Confirm([1, 2, 3, 4], [5, 6, 7, 8]);
        state = state.With([state.Trials[2] with { Collapse = new() { Found = new(20, "alike") } }]);
        Assert.Equal(36 / 70.0, SeedComparison.Create(state).Test!.PValue, 1e-12);
        Assert.Equal(0, Weight(TrialRanking.FindBest(state)!));
    }

    [Fact]
    public void The_verdict_does_not_wait_for_a_collapsed_repeat_that_was_stopped()
    {
        var state = Confirm([1, 2, 3, 4], [5, 6, 7, 8]);
        var stopped = state.Trials[2] with
        {
            Phase = TrialPhase.Stopped,
            Values = [new StepValues(1, [1.0])],
            Collapse = new() { Found = new(1, "alike") },
        };
        Assert.Equal(36 / 70.0, SeedComparison.Create(state.With([stopped])).Test!.PValue, 1e-12);
    }

    [Theory]
    [InlineData("maximize", false)]
    [InlineData("minimize", true)]
    public void Several_goals_count_together(string direction, bool hasLead)
    {
        var state = Confirm([1, 1.1, 1.2, 1.3], [2, 2.1, 2.2, 2.3]);
        var spec = state.Spec!.Clone();
        spec.Goal.Add(new Metric { Name = "diversity", Direction = direction });
        state = state.With(
            from trial in state.Trials
            let last = trial.Values[^1]
            select trial with
            {
                Values = [new StepValues(last.Step, [last.Values[0], last.Values[0]])],
            }
        );
        Assert.Equal(hasLead, SeedComparison.Create(state with { Spec = spec }).Test!.HasLead);
    }

    [Fact]
    public void A_training_that_ignores_its_seed_gets_no_verdict()
    {
        var constant = Confirm([1, 1, 1, 1], [2, 2, 2, 2]);

        // Only the measurement varies here.
        var copies = Confirm([1, 2, 3, 4], [5, 6, 7, 8]);
        copies = copies.With([copies.Trials[4] with { Checkpoints = copies.Trials[2].Checkpoints }]);
        foreach (var state in (CoordinatorState[])[constant, copies, SweepControl.MarkDeleted(copies, [2, 4])])
        {
            var comparison = SeedComparison.Create(state);
            Assert.Equal((false, false), (comparison.Test!.HasPValue, comparison.Test.HasLead));
            Assert.Mentions(comparison.Verdict, "ignore its seed", "manual_seed");
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_script_whose_own_seed_gives_all_repeats_one_start_gets_no_verdict_but_its_line(bool isAlike)
    {
        var state = Confirm([1, 2, 3, 4], [5, 6, 7, 8]);
        state = state.With(
            from trial in state.Trials
            let start = isAlike ? "one" : $"{trial.Index}"
            select trial with
            {
                Checkpoints = [trial.Checkpoints[^1] with { SeededStart = start, SeededAt = "train.py:7" }],
            }
        );
        var comparison = SeedComparison.Create(state);
        Assert.Equal(!isAlike, comparison.Test!.HasPValue);
        Assert.Equal(isAlike, comparison.Verdict.Contains("train.py:7", StringComparison.Ordinal));
    }

    /// <summary>The exact share for continuous noise is 3 of 70, or 4.3 %. Ties make it smaller.</summary>
    [Theory]
    [InlineData("normal", 0)]
    [InlineData("normal", 1)]
    [InlineData("a quarter collapses", 0)]
    [InlineData("half collapse", 0)]
    [InlineData("half diverge", 1)]
    [InlineData("counts", 0)]
    public void Of_searches_with_equal_settings_at_most_one_in_twenty_claims_a_lead(string noise, int leastWeight)
    {
        var random = new Random(1);
        var spec = CreateGrid([.. Enumerable.Range(leastWeight, 5).Select(weight => (double)weight)]);
        Assert.InRange(MeasureClaims(spec, _ => Draw()), 0, 0.05);

        double Draw() =>
            noise switch
            {
                "a quarter collapses" => Normal.Sample(random, random.NextDouble() < 0.25 ? 20 : 0, 1),
                "half collapse" => Normal.Sample(random, random.NextDouble() < 0.5 ? 20 : 0, 1),
                "half diverge" => random.NextDouble() < 0.5 ? Lost : Normal.Sample(random, 0, 1),
                "counts" => Binomial.Sample(random, 0.9, 8),
                _ => Normal.Sample(random, 0, 1),
            };
    }

    /// <summary>If only one setting has the lead, the search must first find it with a single seed, and that fails at times.</summary>
    /// <param name="better">The weights from this one up lead the others by two standard deviations.</param>
    [Theory]
    [InlineData(new[] { 0.0, 1, 2, 3, 4 }, 1, 0.7)]
    [InlineData(new[] { 1.0, 2 }, 2, 0.66)]
    [InlineData(new[] { 0.0, 1, 2, 3, 4 }, 4, 0.58)]
    public void A_lead_of_two_standard_deviations_is_mostly_found(double[] weights, double better, double least)
    {
        var random = new Random(1);
        var share = MeasureClaims(CreateGrid(weights), weight => Normal.Sample(random, weight >= better ? 0 : 2, 1));
        Assert.InRange(share, least, 1);
    }

    /// <summary>Returns the share of whole searches that end with a claim. The sweep itself chooses its pair and its repeats.</summary>
    /// <param name="draw">Returns the result of one training with a weight.</param>
    private static double MeasureClaims(SweepSpec spec, Func<double, double> draw)
    {
        var template = PaperSweep.Run(spec, (_, index) => index);
        var searched = template.Trials.Where(trial => trial.Repeats is null).ToList();
        var share = Enumerable.Range(0, Searches).Average(_ => Search().Test is { HasLead: true } ? 1.0 : 0);
        TestContext.Current.TestOutputHelper!.WriteLine($"{share:P1} of {Searches} searches claim a lead");
        return share;

        SeedComparison Search()
        {
            var state = template with { Trials = [.. searched.Select(Train)] };
            while (Confirmation.DrawNext(state) is { } repeat)
            {
                state = state.With([Train(repeat)]);
            }

            return SeedComparison.Create(state);
        }

        TrialRecord Train(TrialRecord trial) =>
            trial with
            {
                Phase = TrialPhase.Succeeded,
                Values = [new StepValues(spec.Trial.Steps, [draw(Weight(trial))])],
            };
    }

    /// <summary>Returns a finished search of the baseline and one other setting, whose repeats have got these values.</summary>
    private static CoordinatorState Confirm(double[] winner, double[] rival)
    {
        double[] values = [1, 0, .. winner.Zip(rival).SelectMany(turn => new[] { turn.First, turn.Second })];
        return PaperSweep.Run(CreateGrid(0, 1), (_, index) => values[index]);
    }
}
