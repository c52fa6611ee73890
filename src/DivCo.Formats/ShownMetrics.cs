using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>The metrics that tables show for a trial. Each method returns null if there is no such metric.</summary>
public static class ShownMetrics
{
    /// <summary>Returns the latest value of a metric.</summary>
    public static double? Metric(this Trial trial, string name) =>
        trial.Metrics.TryGetValue(name, out var value) ? value : null;

    /// <summary>Returns a metric of the checkpoint with which a trial counts, or else its latest value.</summary>
    public static double? ResultMetric(this Trial trial, string name) =>
        trial.BestCheckpoint?.Metric(name) ?? trial.Metric(name);

    public static double? Metric(this Checkpoint checkpoint, string name) =>
        checkpoint.Metrics.TryGetValue(name, out var value) ? value : null;
}
