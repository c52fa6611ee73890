using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>The metrics that tables show for a trial. Each method returns null if there is no such metric.</summary>
public static class ShownMetrics
{
    /// <summary>Returns the latest value of a metric.</summary>
    public static double? Metric(this Trial trial, string name) =>
        trial.Metrics.TryGetValue(name, out var value) ? value : null;

    /// <summary>Returns a metric of the step with which a trial counts. Until the trial has such a step, returns the latest value.</summary>
    public static double? ResultMetric(this Trial trial, string name)
    {
        var metrics = trial.HasResultStep && name != MetricNames.SamplesPerS ? trial.ResultMetrics : trial.Metrics;
        return metrics.TryGetValue(name, out var value) ? value : null;
    }

    /// <summary>Returns the path of the picture of a trial's result. The latest one stands in if a loop had drawn none by then.</summary>
    public static string GetPicture(this Trial trial) => trial.ResultSample == "" ? trial.Sample : trial.ResultSample;

    public static double? Metric(this Checkpoint checkpoint, string name) =>
        checkpoint.Metrics.TryGetValue(name, out var value) ? value : null;
}
