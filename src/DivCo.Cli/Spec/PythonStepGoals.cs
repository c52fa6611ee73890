using DivCo.Cli.Connection;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using DivCo.Training.Settings;

namespace DivCo.Cli.Spec;

/// <summary>Completes the metrics of a sweep from its step's attribute <c>goal</c>.</summary>
internal static class PythonStepGoals
{
    /// <summary>Gives a sweep without a metric its step's default, and metrics without a goal the step's. Does nothing before the packing.</summary>
    public static void Apply(SweepSpec spec)
    {
        if (FindBundle(spec) is not { } bundle)
        {
            return;
        }

        if (spec.Metrics.Count == 0 && spec.Metric?.HasName != true && bundle.Metric is { } name)
        {
            spec.Metric ??= new();
            spec.Metric.Name = name;
        }

        foreach (var metric in spec.Metrics.Append(spec.Metric))
        {
            if (metric is { HasGoal: false } && bundle.Directions.TryGetValue(metric.Name, out var goal))
            {
                metric.Goal = goal;
            }
        }
    }

    private static CodeBundle? FindBundle(SweepSpec spec)
    {
        var path = PythonStepFields.ListSteps(spec).Select(step => BundleStore.Find(step.Value)).FirstOrDefault();
        try
        {
            return path is null ? null : CodeBundle.Read(path);
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            return null; // the command reports this when it opens or sends the bundle
        }
    }
}
