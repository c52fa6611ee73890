using DivCo.Cluster.Trials;
using DivCo.Protocol;

namespace DivCo.Cluster.Sweeps;

/// <summary>The warning for a trial that has finished without its goal, for example because the goal has changed since its last validation.</summary>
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
}
