using DivCo.Cluster.Trials;
using DivCo.Protocol;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The warning for a goal that a trial doesn't report, such as a mistyped one. <c>divco run</c> refuses such a goal, because it calls
/// the module first. <c>divco submit</c> can't, because only the cluster may have the module's GPUs, data and libraries.
/// </summary>
internal static class MissingGoal
{
    private const int MostNames = 8;

    /// <summary>Returns a warning if the trial should have reported the goal by now. Null otherwise; NaN counts as reported.</summary>
    public static string? Warn(string goal, TrialRecord trial)
    {
        if (trial.LastMeasured is not { IsUnmeasured: false } checkpoint)
        {
            return null;
        }

        // An update may start late, and not every checkpoint is evaluated.
        var mayComeLater = MetricNames.IsLoss(goal) || MetricNames.IsEvaluated(goal);
        var isReported = trial.Report.Metrics.ContainsKey(goal) || checkpoint.Metrics.ContainsKey(goal);
        if (isReported || (mayComeLater && trial.Phase != TrialPhase.Succeeded))
        {
            return null;
        }

        List<string> names =
        [
            .. checkpoint
                .Metrics.Keys.Where(name => !MetricNames.IsDiagnostic(name) && !MetricNames.IsError(name))
                .OrderBy(MetricNames.IsLoss)
                .ThenBy(name => name, StringComparer.Ordinal),
        ];
        var choice = names.Count == 0 ? "or any other metric" : $"only {CountText.List(names, MostNames)}";
        return $"hasn't reported the goal {goal} so far, {choice}{NearestKey.Suggest(goal, names)}";
    }
}
