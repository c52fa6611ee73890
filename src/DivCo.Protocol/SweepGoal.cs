using DivCo.Protocol.V1;

namespace DivCo.Protocol;

/// <summary>The metrics that rank a sweep's trials. Users write them in one field, and the protocol has two: the first metric, and the list of several.</summary>
public static class SweepGoal
{
    /// <summary>The name of the field in sweep files and in errors.</summary>
    public const string Field = "goal";

    /// <summary>The fields of <see cref="SweepSpec"/> that <see cref="Field"/> stands for.</summary>
    public static IReadOnlyList<string> ProtocolFields { get; } = ["metric", "metrics"];

    /// <summary>Returns the metrics of the goal. Empty if the spec names none.</summary>
    public static IReadOnlyList<Metric> MetricsOf(SweepSpec spec) =>
        spec switch
        {
            { Metrics.Count: > 0 } => spec.Metrics,
            { Metric.HasName: true } => [spec.Metric],
            _ => [],
        };

    /// <summary>Replaces the goal. An empty list removes it.</summary>
    public static void Set(SweepSpec spec, IReadOnlyList<Metric> metrics)
    {
        spec.Metric = metrics.Count > 0 ? metrics[0].Clone() : null;
        spec.Metrics.Clear();
        if (metrics.Count > 1)
        {
            spec.Metrics.AddRange(metrics.Select(metric => metric.Clone()));
        }
    }

    /// <summary>Returns the goal as YAML, such as <c>{psnr: maximize}</c>. Null if the spec has none.</summary>
    public static string? Format(SweepSpec spec) =>
        MetricsOf(spec) switch
        {
            [] => null,
            var all when all.All(metric => metric.HasGoal) => $"{{{string.Join(", ", all.Select(FormatEntry))}}}",
            var all => $"[{string.Join(", ", all.Select(FormatEntry))}]",
        };

    private static string FormatEntry(Metric metric) =>
        ArgumentValue.FormatString(metric.Name)
        + (metric.HasGoal ? $": {ArgumentValue.FormatString(metric.Goal)}" : "");
}
