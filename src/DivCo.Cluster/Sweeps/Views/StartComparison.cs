using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps;

namespace DivCo.Cluster.Sweeps;

/// <summary>The comparison of a trial's result with the weights from which it has started.</summary>
internal static class StartComparison
{
    /// <summary>Returns a warning if the trial's newest checkpoint is worse than its start. Null if it isn't, or if one of them lacks the metric.</summary>
    /// <param name="start">The metrics of the start. Null if it wasn't measured.</param>
    /// <param name="kept">The kept checkpoints, oldest first.</param>
    public static string? WarnIfWorse(
        Metric metric,
        IReadOnlyDictionary<string, double>? start,
        IReadOnlyList<CheckpointEntry> kept
    )
    {
        var measured = kept.Where(one => one.HasMetrics && double.IsFinite(Score(one.Metrics))).ToList();
        if (start is null || measured is not [.., var last] || !(Score(last.Metrics) > Score(start)))
        {
            return null;
        }

        var before = ValueDigits.Format(start[metric.Name]);
        var now = ValueDigits.Format(Read(last.Metrics));
        var verdict = before == now ? "no better" : "worse";
        var best = measured.MinBy(one => Score(one.Metrics))!;
        var advice =
            Score(best.Metrics) < Score(start)
                ? $"step {best.Step} is better, with {ValueDigits.Format(best.Metrics[metric.Name])}"
                : "no kept checkpoint is better than the start";
        return FormattableString.Invariant(
            $"is {verdict} than its start: {metric.Name} was {before} before its first step, and is {now} at step {last.Step}; {advice}"
        );

        double Score(IReadOnlyDictionary<string, double> metrics) => TrialScores.ToScore(metric, Read(metrics));

        double Read(IReadOnlyDictionary<string, double> metrics) => Estimate.Read(metrics, metric.Name).Value;
    }
}
