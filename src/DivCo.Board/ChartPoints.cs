using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Board;

/// <summary>Reduces a trial's reports to what a chart can show, without losing a spike.</summary>
internal static class ChartPoints
{
    /// <summary>
    /// Returns reports ordered by step. Those with means and maxima are merged with their neighbours until at most <paramref name="most"/> are left.
    /// The others, such as those of checkpoints, are thinned to that number.
    /// </summary>
    public static IEnumerable<MetricsReport> Thin(IReadOnlyList<MetricsReport> reports, int most)
    {
        var byKind = reports.ToLookup(report =>
            report.Metrics.Keys.Any(name => MetricNames.IsSummary(name, report.Metrics.ContainsKey))
        );
        var size = Math.Max(1, (byKind[true].Count() + most - 1) / most);
        return byKind[true]
            .Chunk(size)
            .Select(Merge)
            .Concat(CompressedJson.Downsample([.. byKind[false]], most))
            .OrderBy(report => report.Step);
    }

    /// <summary>Returns a report of the last step, with the latest values, the mean of the means, and the largest maxima with their steps.</summary>
    private static MetricsReport Merge(MetricsReport[] reports)
    {
        var merged = new MetricsReport { Step = reports[^1].Step };
        var curves =
            from report in reports
            from metric in report.Metrics
            where
                double.IsFinite(metric.Value)
                && !metric.Key.StartsWith(MetricNames.MaxStepPrefix, StringComparison.Ordinal)
            group (Report: report, metric.Value) by metric.Key;
        foreach (var curve in curves)
        {
            if (curve.Key.StartsWith(MetricNames.MaxPrefix, StringComparison.Ordinal))
            {
                var (report, max) = curve.MaxBy(point => point.Value);
                var stepName = MetricNames.MaxStepPrefix + curve.Key[MetricNames.MaxPrefix.Length..];
                merged.Metrics[curve.Key] = max;
                merged.Metrics[stepName] = report.Metrics.GetValueOrDefault(stepName, report.Step);
            }
            else
            {
                var isMean = curve.Key.StartsWith(MetricNames.MeanPrefix, StringComparison.Ordinal);
                merged.Metrics[curve.Key] = isMean ? curve.Average(point => point.Value) : curve.Last().Value;
            }
        }

        return merged;
    }
}
