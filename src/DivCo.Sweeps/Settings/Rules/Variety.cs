using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The metric that shows what a diversity loss is for. Tables and verdicts have it beside the goal.</summary>
public static class Variety
{
    /// <summary>Returns the metric that says how much the samples of one condition differ. Null for a loop, or if it's a goal anyway.</summary>
    public static string? FindMetric(SweepSpec? spec)
    {
        var metric = spec?.Trial?.Task == TaskKinds.Paired ? MetricNames.SpreadRatio : MetricNames.Diversity;
        return spec is not null && TrainingWay.Of(spec).Defines(metric) && spec.Goal.All(goal => goal.Name != metric)
            ? metric
            : null;
    }
}
