using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Tests that a search never tries the same settings twice, because training them again would give the same weights.</summary>
public sealed class TriedCombinationsTests
{
    [Theory]
    [InlineData("random")]
    [InlineData("quasi_random")]
    [InlineData("tpe")]
    [InlineData("gp")]
    [InlineData("auto")]
    [InlineData("grid")]
    public void A_small_space_has_as_many_trials_as_combinations(string method)
    {
        var spec = Few(method, [0.5, 1, 2], [0.5, 1]);
        spec.Limits.MaxTrials = 20;
        Assert.Equal(6, TrialCount.Maximum(spec));
        var state = PaperSweep.Run(spec, (trial, _) => trial.Parameters.Fields["tau"].NumberValue);
        Assert.Equal((SweepPhase.Succeeded, 6), (state.Phase, state.Trials.Count));
        Assert.Equal(6, state.Trials.Select(trial => trial.Parameters).Distinct().Count());
        Assert.Mentions(state.Reason, "6 succeeded", "6 trials", "every combination");
    }

    [Fact]
    public void A_failed_sweep_names_the_failure_instead_of_advising_more_seeds()
    {
        var spec = Few("random", [0.5], [1]);
        spec.Limits.MaxTrials = 20;
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        var failure = Specs.Report(TrialPhase.Failed, state.Trials[0].Run) with { Reason = "no encoder" };
        state = SweepPlan.Next(SweepPlan.ApplyReports(state, new Dictionary<int, TrialReport> { [0] = failure }));
        Assert.Equal(SweepPhase.Failed, state.Phase);
        Assert.EndsWith(failure.Reason, state.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public void Settings_that_differ_only_in_unused_parameters_are_trained_once()
    {
        var spec = Few("grid", [0.5, 1], [1]);
        spec.Parameters["diversity_loss"] = new ParameterSpec
        {
            Values = { Value.ForString("divco"), Value.ForString("none") },
        };
        spec.Parameters.Remove("lambda_contra");
        spec.Trial.ClearDiversityLoss();
        spec.Trial.ClearLambdaContra();
        spec.Trial.ClearTau();
        spec.Limits.MaxTrials = 4;
        Assert.Empty(SweepSpecRules.Check(ResolvedSpec.Of(spec)));

        // tau only matters for the objective divco. So all trials with the objective none would have the same settings, and only one of them runs.
        var state = PaperSweep.Run(spec, (_, index) => index);
        Assert.Equal(3, state.Trials.Count);
        Assert.Single(state.Trials, trial => trial.Parameters.Fields["diversity_loss"].StringValue == "none");
    }

    [Fact]
    public void Confirming_begins_when_the_combinations_are_used_up()
    {
        var spec = Few("random", [0.5, 1, 2], [1]);
        spec.Limits.MaxTrials = 30;
        spec.Confirm = true;
        var state = PaperSweep.Run(spec, (trial, _) => trial.Parameters.Fields["tau"].NumberValue);
        Assert.Equal((SweepPhase.Succeeded, 11), (state.Phase, state.Trials.Count));
        Assert.Equal(
            [0.5, 1, 0.5, 1, 0.5, 1, 0.5, 1],
            state.Trials.Skip(3).Select(trial => trial.Parameters.Fields["tau"].NumberValue)
        );
    }

    [Fact]
    public void An_extended_grid_trains_the_combinations_that_are_missing()
    {
        var spec = Few("grid", [0.5, 1], [1, 2]);
        spec.Limits.MaxTrials = 4;
        var state = PaperSweep.Run(spec, (_, index) => index);
        var wider = spec.Clone();
        wider.Parameters["tau"].Values.Insert(0, Value.ForNumber(0.1));
        wider.Limits.MaxTrials = 6;
        var (extended, refusal) = SweepExtension.Extend(state, wider, moreTrials: 0);
        Assert.Null(refusal);
        state = SweepPlan.Next(extended!);
        Assert.Equal(
            [(1, 0.1), (2, 0.1)],
            state
                .Trials.Skip(4)
                .Select(trial =>
                    (trial.Parameters.Fields["lambda_contra"].NumberValue, trial.Parameters.Fields["tau"].NumberValue)
                )
        );
    }

    [Fact]
    public void A_grid_whose_values_were_replaced_trains_all_new_ones()
    {
        var spec = Few("grid", [0.5, 1], [1, 2]);
        spec.Limits.MaxTrials = 4;
        var state = PaperSweep.Run(spec, (_, index) => index);
        var other = spec.Clone();
        other.Parameters["tau"].Values[0] = Value.ForNumber(0.1);
        var (extended, refusal) = SweepExtension.Extend(state, other, moreTrials: 0);
        Assert.Null(refusal);
        Assert.Equal(
            [(1, 0.1), (2, 0.1)],
            SweepPlan
                .Next(extended!)
                .Trials.Skip(4)
                .Select(trial =>
                    (trial.Parameters.Fields["lambda_contra"].NumberValue, trial.Parameters.Fields["tau"].NumberValue)
                )
        );
    }

    [Fact]
    public void More_trials_are_refused_where_no_combination_is_left()
    {
        var spec = Few("random", [0.5, 1], [1]);
        spec.Limits.MaxTrials = 10;
        var state = PaperSweep.Run(spec, (_, index) => index);
        Assert.Equal(2, state.Trials.Count);
        Assert.Mentions(SweepExtension.Extend(state, null, moreTrials: 3).Refusal, "every combination");
    }

    [Theory]
    [InlineData("random")]
    [InlineData("quasi_random")]
    [InlineData("auto")]
    [InlineData("tpe")]
    public void The_baseline_is_trained_once_beside_ranges_of_real_numbers_also_after_an_extension(string method)
    {
        var spec = WithRange(method, initial: [0, 0]);
        var state = PaperSweep.Run(spec, (trial, _) => trial.Parameters.Fields["lambda_contra"].NumberValue);
        Assert.Equal(3, state.Trials.DistinctBy(trial => trial.Parameters.Fields["lambda_contra"]).Count());
        spec = new(spec)
        {
            Limits = new(spec.Limits) { MaxTrials = 16, MaxConcurrent = 8 },
        };
        spec.Parameters["tau"].Max = 0.05;
        state = SweepPlan.Next(SweepExtension.Extend(state, spec, moreTrials: 0).State!);
        Assert.Equal(16, state.Trials.Count);
        Assert.Single(state.Trials, trial => Baseline.Matches(trial.Parameters));
    }

    [Fact]
    public void Initial_values_leave_the_other_parameters_where_the_search_has_spread_them()
    {
        var state = PaperSweep.Run(WithRange("quasi_random", initial: [1, 1, 1, 1, 1, 1, 1, 1]), (_, index) => index);
        Assert.All(state.Trials, trial => Assert.Mentions(trial.SearchReason, "first values", "evenly"));
        Assert.Equal(8, state.Trials.DistinctBy(trial => trial.Parameters.Fields["tau"]).Count());
    }

    private static SweepSpec WithRange(string method, double[] initial)
    {
        var spec = Few(method, [], [0, 0.3, 1]);
        spec.Limits.MaxTrials = 8;
        spec.Parameters["lambda_contra"].Initial.Add(initial.Select(Value.ForNumber));
        spec.Parameters["tau"] = new ParameterSpec
        {
            Distribution = "log_uniform",
            Min = 0.01,
            Max = 0.1,
        };
        return spec;
    }

    private static SweepSpec Few(string method, double[] taus, double[] lambdas)
    {
        var spec = Specs.Random();
        spec.Method = method;
        spec.Parameters["tau"] = new ParameterSpec { Values = { taus.Select(Value.ForNumber) } };
        spec.Parameters["lambda_contra"] = new ParameterSpec { Values = { lambdas.Select(Value.ForNumber) } };
        return spec;
    }
}
