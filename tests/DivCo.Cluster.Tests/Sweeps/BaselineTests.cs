using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>A search of a diversity loss must answer whether that loss helps.</summary>
public sealed class BaselineTests
{
    [Theory]
    [InlineData("""{"lambda_contra": 0, "tau": 0.1}""", true)]
    [InlineData("""{"diversity_loss": "none"}""", true)]
    [InlineData("""{"diversity_loss": "divco", "lambda_contra": 0}""", true)]
    [InlineData("""{"diversity_loss": "mode_seeking", "lambda_contra": 0}""", false)]
    [InlineData("""{"diversity_loss": "none", "lambda_contra": 1}""", false)]
    [InlineData("""{"lambda_contra": 0, "lambda_ms": 1}""", false)]
    [InlineData("""{"tau": 0.1}""", false)]
    public void A_baseline_turns_a_loss_off_and_none_on(string drawn, bool isBaseline) =>
        Assert.Equal(isBaseline, Baseline.Matches(Struct.Parser.ParseJson(drawn)));

    [Theory]
    [InlineData(-1)]
    [InlineData(99)]
    public void The_baseline_trains_to_its_end_and_halts_no_other_trial(double baseline)
    {
        var spec = ConfirmationTests.CreateGrid(1, 0, 2, 3);
        spec.ClearConfirm();
        spec.Limits.MaxConcurrent = 4;
        spec.EarlyTerminate = new() { Type = "asha", MinSteps = 20 };
        var state = PaperSweep.RunOn(devices: 4, ResolvedSpec.Of(spec).Complete, (_, index) =>
            index == 1 ? baseline : index
        );
        Assert.Equal(
            [State.Succeeded, State.Succeeded, State.Stopped, State.Stopped],
            state.Trials.Select(trial => trial.State)
        );
    }

    [Theory]
    [InlineData(0.67, 1 / 70.0, "samples vary more")]
    [InlineData(0.2, 1, "don't clearly vary more")]
    public void The_verdict_tests_the_variety_beside_the_goal(double withLoss, double pValue, string outcome)
    {
        var spec = ConfirmationTests.CreateGrid(0, 1);
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        while (!state.Phase.HasEnded())
        {
            state = SweepPlan.Next(SweepPlan.ApplyReports(state, state.Live().ToDictionary(one => one.Index, Finish)));
        }

        var comparison = SeedComparison.Create(state);
        Assert.Equal(pValue, comparison.Test!.VarietyPValue, 1e-9);
        Assert.Mentions(comparison.Verdict, "isn't clearly better", "baseline", outcome, $"{withLoss}", "0.2");
        Assert.Equal(withLoss, comparison.Means.Single(mean => !mean.IsBaseline).Variety, 1e-9);

        TrialReport Finish(TrialRecord trial)
        {
            var last = Specs.Checkpoint(100, lossG: trial.Index / 2) with { WeightsSha256 = $"{trial.Index}" };
            last.Metrics["diversity"] = Baseline.Matches(trial.Parameters) ? 0.2 : withLoss;
            return Specs.Report(TrialPhase.Succeeded, trial.Run, last);
        }
    }
}
