using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

[Trait("speed", "slow")]
public sealed class TrialSearchTests
{
    [Fact]
    public void A_grid_too_large_to_count_has_as_many_trials_as_are_allowed()
    {
        var spec = Specs.Random(maxTrials: 5);
        spec.Method = "grid";
        foreach (var path in Enumerable.Range(0, 8).Select(i => $"p{i}"))
        {
            spec.Parameters[path] = new ParameterSpec { Values = { Enumerable.Repeat(Value.ForNumber(1), 256) } };
        }

        Assert.Equal(5, TrialSearch.MaxTrials(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch)));
    }

    [Fact]
    public void Every_data_set_that_can_be_drawn_is_known_beforehand()
    {
        var spec = Specs.Random();
        spec.Trial.Model.ImageSize = null;
        spec.Parameters["model.image_size"] = new ParameterSpec
        {
            Values = { Value.ForNumber(32), Value.ForNumber(64) },
        };
        Assert.Equal(
            [("modes", 32, 1), ("modes", 64, 1)],
            SweepDatasets.List(spec, dataRoot: null).Select(set => (set.Name, set.ImageSize.Height, set.Channels))
        );
    }

    /// <summary>The default data set depends on the task. So a sweep that searches over tasks needs several data sets.</summary>
    [Fact]
    public void Every_searched_task_has_a_data_set_of_its_own()
    {
        var spec = ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Name = "x",
                    Parameters =
                    {
                        ["task"] = new ParameterSpec
                        {
                            Values = { Value.ForString("class_conditional"), Value.ForString("paired") },
                        },
                    },
                }
            )
            .Complete;
        Assert.Equal(
            [("fashion-mnist", DatasetKind.LabelledImages), ("edges-to-fashion", DatasetKind.ImagePairs)],
            SweepDatasets.List(spec, dataRoot: null).Select(set => (set.Name, set.Kind!.Value))
        );
    }

    /// <summary>The first release drew these values, and its records and README show them. So the values must never change.</summary>
    [Fact]
    public void Random_search_draws_the_same_values_as_the_first_release()
    {
        var spec = Specs.Random();
        var state = SweepPlan.Create(spec, DateTimeOffset.UnixEpoch);
        List<double> drawn = [];
        for (var index = 0; index < 3; index++)
        {
            var trial = TrialSearch.DrawNext(state)!;
            state = state with { Trials = [.. state.Trials, trial] };
            drawn.Add(trial.Parameters.Fields["lambda_contra"].NumberValue);
        }

        Assert.Equal([0.3731941227464352, 0.7838972828112127, 4.305550662072379], drawn);
    }

    [Fact]
    public void A_search_that_learns_approaches_the_best_value_and_says_why()
    {
        var spec = Specs.Random(maxTrials: 40, maxConcurrent: 4);
        spec.Method = "auto";
        var state = PaperSweep.Run(spec, (trial, _) =>
            Math.Abs(Math.Log10(trial.Parameters.Fields["lambda_contra"].NumberValue / 2))
            + trial.Parameters.Fields["tau"].NumberValue
        );
        Assert.Equal(40, state.Trials.Count);
        var best = TrialRanking.FindBest(state)!;
        Assert.InRange(best.Parameters.Fields["lambda_contra"].NumberValue, 1.8, 2.2);
        Assert.Equal(0.1, best.Parameters.Fields["tau"].NumberValue);
        Assert.Matches(@"^gp: .* ± .*trial \d+", state.Trials[^1].SearchReason);
    }

    [Fact]
    public void In_logical_order_the_trials_do_not_depend_on_who_ends_first()
    {
        var spec = Specs.Random(maxTrials: 30, maxConcurrent: 4);
        spec.Method = "auto";
        spec.Order = "logical";
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        var sweeps = Enumerable
            .Range(0, 3)
            .Select(seed =>
                PaperSweep.Run(spec, (trial, _) => trial.Parameters.Fields["lambda_contra"].NumberValue, seed)
            )
            .ToList();
        Assert.All(sweeps, sweep =>
            Assert.Equal(
                sweeps[0].Trials.Select(trial => trial.Parameters),
                sweep.Trials.Select(trial => trial.Parameters)
            )
        );
        Assert.Equal(30, sweeps[0].Trials.Count);
    }

    [Theory]
    [InlineData("random")]
    [InlineData("gp")]
    public void Known_good_values_come_first(string method)
    {
        var spec = Specs.Random();
        spec.Method = method;
        spec.Parameters["lambda_contra"].Initial.Add([Value.ForNumber(0.123456789), Value.ForNumber(7)]);
        spec.Parameters["tau"].Initial.Add(Value.ForNumber(1));
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));

        var trials = PaperSweep.Run(spec, (_, index) => index).Trials;
        var weights = trials.Select(trial => trial.Parameters.Fields["lambda_contra"].NumberValue).ToList();
        Assert.Equal((6, 0.123456789, 7), (weights.Distinct().Count(), weights[0], weights[1]));
        Assert.Equal(1, trials[0].Parameters.Fields["tau"].NumberValue);

        spec.Parameters["lambda_contra"].Initial.Add(Value.ForNumber(11));
        Assert.Mentions(
            $"{Assert.Single(SweepSpecRules.Check(ResolvedSpec.Of(spec)))}",
            "lambda_contra.initial[2]",
            "11",
            "0.1 to 10"
        );
    }

    [Fact]
    public void Trials_that_others_overtake_pause_and_go_on_when_they_are_among_the_best()
    {
        var spec = Specs.Random(maxTrials: 30, maxConcurrent: 3);
        spec.EarlyTerminate = new EarlyTerminate
        {
            Type = "asha",
            MinSteps = 20,
            Eta = 3,
        };
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));
        var state = PaperSweep.Run(spec, (trial, _) => trial.Parameters.Fields["lambda_contra"].NumberValue);
        Assert.Equal((SweepPhase.Succeeded, 30), (state.Phase, state.Trials.Count));

        // All 30 trials started. The best one ran to its end, and most others were stopped early.
        Assert.Equal(
            state.Trials.MinBy(trial => trial.Parameters.Fields["lambda_contra"].NumberValue)!.Index,
            TrialRanking.FindBest(state)!.Index
        );
        Assert.Equal(TrialPhase.Succeeded, TrialRanking.FindBest(state)!.Phase);
        Assert.InRange(state.Trials.Sum(trial => trial.Step), 30 * 20, 30 * 60);
        Assert.Contains(state.Trials, trial => trial.Run > 1 && trial.Phase == TrialPhase.Succeeded);
        Assert.All(state.Trials.Where(trial => trial.Phase == TrialPhase.Stopped), trial =>
            Assert.Matches(@"^rank \d+ of \d+ .*step (20|60)\b", trial.Reason)
        );
        Assert.All([9, 19, 29], control =>
            Assert.Equal((TrialPhase.Succeeded, 1), (state.Trials[control].Phase, state.Trials[control].Run))
        );

        // Resuming the whole sweep doesn't resume the trials that the rule has paused. Only a user can resume one of them.
        Assert.Equal(0, SweepPlan.Next(SweepControl.Resume(state, null)).Trials.Count(trial => trial.Phase.IsLive()));
        Assert.Equal(
            TrialPhase.Queued,
            SweepControl
                .Resume(state, state.Trials.First(trial => trial.Phase == TrialPhase.Stopped).Index)
                .Trials.First(trial => trial.Phase.IsLive())
                .Phase
        );
    }
}
