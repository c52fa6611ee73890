using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>The metrics of one checkpoint that show whether its trial has collapsed.</summary>
/// <param name="Variance">Sample variance of the condition (class or input image) whose images vary the least. Null unless the samples are random images.</param>
/// <param name="LossD">
/// Loss of the discriminator, or the largest loss if there are several discriminators.
/// At 0, the discriminator recognizes every image as real or generated.
/// </param>
/// <param name="Margin">See <see cref="ContrastMargin.Of"/>. Null if the trial has no contrastive term.</param>
public sealed record CollapseMetrics(int Step, double? Variance, double? LossD, double? Margin)
{
    /// <summary>Selects the metrics of a checkpoint. A value that isn't finite counts as missing, because one bad row can cause it.</summary>
    internal static CollapseMetrics FromCheckpoint(CheckpointEntry checkpoint, TrialSpec trial)
    {
        var metrics = checkpoint.Metrics.Where(metric => double.IsFinite(metric.Value)).ToDictionary();
        double? variance = metrics.TryGetValue(MetricNames.SampleVariance, out var found) ? found : null;

        var losses = metrics
            .Where(metric => metric.Key.Split('_') is ["loss", "d", ..])
            .Select(metric => metric.Value)
            .ToList();
        double? margin =
            trial.HasNegatives && trial.Negatives > 0 && metrics.TryGetValue(MetricNames.LossContra, out var contrast)
                ? ContrastMargin.Of(contrast, trial)
                : null;
        return new CollapseMetrics(checkpoint.Step, variance, losses.Count == 0 ? null : losses.Max(), margin);
    }
}
