using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>The warnings for a trial that has finished without its goal, for example because the goal has changed since its last validation.</summary>
internal static class MissingGoal
{
    private const int MostNames = 8;

    /// <summary>Returns null unless the trial has succeeded, and has never reported the goal. NaN counts as reported.</summary>
    public static string? Warn(string goal, TrialRecord trial)
    {
        if (trial is not { Phase: TrialPhase.Succeeded, LastMeasured: { IsUnmeasured: false } checkpoint })
        {
            return null;
        }

        if (trial.Report.Metrics.ContainsKey(goal) || checkpoint.Metrics.ContainsKey(goal))
        {
            return null;
        }

        List<string> names =
        [
            .. (trial.Report.ValidationMetrics ?? []).Union(checkpoint.Metrics.Keys.Order(StringComparer.Ordinal)),
        ];
        var choice = names.Count == 0 ? "or any other metric" : $"only {CountText.List(names, MostNames)}";
        return $"hasn't reported the goal {goal}, {choice}{NearestKey.Suggest(goal, names)}";
    }

    /// <summary>
    /// Returns why a sweep must fail if its search or its patience would follow the training's loss, although its loop validates. Otherwise null.
    /// Commands refuse such a sweep before they submit it, but other clients of the API don't run its code.
    /// </summary>
    public static string? ExplainDefault(CoordinatorState state)
    {
        if (
            !state.HasUncheckedGoal
            || !(TrialCount.IsSearch(state.Spec!) || state.Spec!.EarlyTerminate is { HasPatience: true })
        )
        {
            return null;
        }

        return
            state.Trials.Select(trial => trial.Report.ValidationMetrics).FirstOrDefault(names => names is [_, ..])
                is { } validated
            ? $"{SweepGoal.Field}: is missing, and divco can't know which result of the loop's validation should rank the trials; "
                + $"submit the sweep with one of {CountText.List(validated, MostNames)} and its direction"
            : null;
    }

    /// <summary>Returns null unless a loop has ended with a checkpoint that lacks a goal, so that its value belongs to earlier weights.</summary>
    public static string? WarnOfEarlierValue(SweepSpec spec, TrialRecord trial)
    {
        if (
            trial is not { IsLost: false, Values: [.., var valued], Checkpoints: [.., { HasMetrics: true } last] }
            || !trial.Phase.HasEnded()
            || valued.Step >= last.Step
            || TrainingWay.Of(spec).MeasuresCheckpoints
        )
        {
            return null;
        }

        var missing = spec.Goal.Select(metric => metric.Name).Except(last.Metrics.Keys);
        return $"has its value from step {valued.Step}, but load() gives its last checkpoint, step {last.Step}, "
            + $"which has no {string.Join(" or ", missing)}; for the weights with that value, use at_step={valued.Step}";
    }
}
