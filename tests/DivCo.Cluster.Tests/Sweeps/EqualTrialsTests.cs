using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class EqualTrialsTests
{
    private static readonly TrialRecord _first = CreateTrial(index: 0, rate: 0.1);
    private static readonly TrialRecord _second = CreateTrial(index: 1, rate: 0.2);

    [Fact]
    public void The_trial_that_ends_later_names_the_hyperparameters_that_differ()
    {
        var warnings = Warn(_first with { EndedAt = DateTimeOffset.MaxValue }, _second);
        Assert.Mentions(warnings[0]!, "trial 1", " rate");
        Assert.DoesNotContain("width", warnings[0]!, StringComparison.Ordinal);
        Assert.Null(warnings[1]);
    }

    [Fact]
    public void A_curve_that_is_no_validation_metric_may_differ() =>
        Assert.NotNull(Warn(_first, WithResult(_second, "equal", error: 1, seconds: 9))[1]);

    [Fact]
    public void Other_results_unfinished_trials_and_baselines_get_no_warning()
    {
        var baseline = _second.Parameters.Clone();
        baseline.Fields["diversity_loss"] = Value.ForString("none");
        TrialRecord[] others =
        [
            WithResult(_second, "other", error: 1, seconds: 1),
            WithResult(_second, "equal", error: 2, seconds: 1),
            _second with
            {
                Phase = TrialPhase.Stopped,
            },
            _second with
            {
                Parameters = _first.Parameters,
            },
            _second with
            {
                Parameters = baseline,
            },
        ];
        Assert.All(others, other => Assert.All(Warn(_first, other), Assert.Null));
    }

    private static List<string?> Warn(params TrialRecord[] trials)
    {
        var state = SweepPlan.Create(Specs.Random(), DateTimeOffset.UnixEpoch) with { Trials = trials };
        return [.. trials.Select(trial => EqualTrials.Warn(state, trial))];
    }

    private static TrialRecord CreateTrial(int index, double rate)
    {
        var trial = new TrialRecord
        {
            Index = index,
            Parameters = new()
            {
                Fields = { ["arguments.rate"] = Value.ForNumber(rate), ["arguments.width"] = Value.ForNumber(8) },
            },
            Phase = TrialPhase.Succeeded,
            EndedAt = DateTimeOffset.UnixEpoch.AddMinutes(index),
            Report = TrialReport.None with { ValidationMetrics = ["error"] },
        };
        return WithResult(trial, "equal", error: 1, seconds: 1);
    }

    private static TrialRecord WithResult(TrialRecord trial, string weights, double error, double seconds)
    {
        Dictionary<string, double> metrics = new() { ["error"] = error, ["seconds"] = seconds };
        return trial with { Checkpoints = [new("last", "", "", Step: 10, Epoch: 1, metrics, weights, "", default)] };
    }
}
