using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>Lines of metrics.jsonl for tests.</summary>
internal static class MetricsLines
{
    public static MetricsLine OfLosses(int step, params (string Name, double Value)[] metrics) =>
        new("t/0", step, 1, LineKind.Losses, metrics.ToDictionary()) { At = DateTimeOffset.UnixEpoch.AddSeconds(step) };

    public static MetricsLine OfCheckpoint(int step, params (string Name, double Value)[] metrics) =>
        OfLosses(step, metrics) with
        {
            Kind = LineKind.Checkpoint,
        };
}
