using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>The metrics that rank a sweep's trials.</summary>
public static class SweepGoal
{
    /// <summary>The name of the field in sweep files, in the API and in errors.</summary>
    public const string Field = "goal";

    /// <summary>The direction of a metric whose higher values are better.</summary>
    public const string Maximize = "maximize";

    /// <summary>Replaces the goal. An empty list removes it.</summary>
    public static void Set(SweepSpec spec, IReadOnlyList<Metric> metrics)
    {
        spec.Goal.Clear();
        spec.Goal.AddRange(metrics.Select(metric => metric.Clone()));
    }

    /// <summary>Returns the goal as YAML, such as <c>{psnr: maximize}</c>. Null if the spec has none.</summary>
    public static string? Format(SweepSpec spec) =>
        spec.Goal switch
        {
            [] => null,
            var all when all.All(metric => metric.HasDirection) => $"{{{string.Join(", ", all.Select(FormatEntry))}}}",
            var all => $"[{string.Join(", ", all.Select(FormatEntry))}]",
        };

    private static string FormatEntry(Metric metric) =>
        YamlText.Format(metric.Name) + (metric.HasDirection ? $": {YamlText.Format(metric.Direction)}" : "");
}
