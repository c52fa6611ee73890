using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>The metrics that name one trial, as they were at one moment.</summary>
/// <param name="Latest">See <see cref="TrialMetrics.Latest"/>.</param>
/// <param name="LastReport">All values of the last report, including gradient norms and learning rates.</param>
internal sealed record TrialValues(
    TrialId Id,
    TrialState State,
    int Step,
    IReadOnlyDictionary<string, double> Latest,
    IReadOnlyDictionary<string, double> LastReport
)
{
    /// <summary>Most losses, and most networks, that get a series. A user's step may report any number.</summary>
    private const int MaxNames = 16;

    private KeyValuePair<string, object?>[] Tags => field ??= ClusterTelemetry.TagTrial($"{Id}", State.Order!.Owner);

    /// <summary>Returns the values of a trial that has devices.</summary>
    public IEnumerable<LiveValue> ListWhileRunning()
    {
        const string Norms = MetricNames.MaxPrefix + MetricNames.NormPrefix;
        var saved = State.GetKnownCheckpoints().Select(checkpoint => checkpoint.WrittenAt).Append(State.Lease!.Since);
        IEnumerable<LiveValue>[] parts =
        [
            ListResults(),
            ListLosses(),
            ListNamed(LiveGauge.GradientNorm, "divco.network", LastReport, Norms),
            ListNamed(LiveGauge.LearningRate, "divco.network", LastReport, MetricNames.RatePrefix),
            [LiveGauge.CheckpointTime.Measure(saved.Max(), Tags)],
        ];
        return parts.SelectMany(part => part);
    }

    /// <summary>Returns the values of a trial whose run has just ended.</summary>
    public IEnumerable<LiveValue> ListAtEnd()
    {
        var reason = LiveGauge.Shorten(States.Headline(State.Reason));
        var end = LiveGauge.End.Measure(
            State.EndedAt!.Value,
            [.. Tags, new(ClusterTelemetry.State, State.StateName), new(ClusterTelemetry.Reason, reason)]
        );
        return ListResults().Append(end);
    }

    private IEnumerable<LiveValue> ListLosses()
    {
        var losses = TrainingWay.Of(State.Order!.Trial).SelectLosses(Latest, LastReport.ContainsKey);
        return ListNamed(LiveGauge.Loss, "divco.loss", losses, prefix: "");
    }

    private IEnumerable<LiveValue> ListResults()
    {
        var order = State.Order!;
        yield return LiveGauge.Step.Measure(Step, [.. Tags, new("divco.parameters", order.Parameters)]);
        yield return LiveGauge.Progress.Measure((double)Step / Math.Max(1, order.Trial.Steps), Tags);
        yield return LiveGauge.Skips.Measure(Latest.GetValueOrDefault(MetricNames.SkippedUpdates), Tags);
        if (Latest.TryGetValue(MetricNames.SamplesPerS, out var speed))
        {
            yield return LiveGauge.Speed.Measure(speed, Tags);
        }

        foreach (var goal in order.Goals.Where(Latest.ContainsKey))
        {
            yield return LiveGauge.Goal.Measure(Latest[goal], [.. Tags, new("divco.metric", goal)]);
        }
    }

    /// <summary>Returns a value for each metric with a prefix. The tag has the rest of the metric's name.</summary>
    private IEnumerable<LiveValue> ListNamed(
        LiveGauge gauge,
        string tag,
        IReadOnlyDictionary<string, double> metrics,
        string prefix
    ) =>
        metrics
            .Where(metric => metric.Key.StartsWith(prefix, StringComparison.Ordinal))
            .OrderBy(metric => metric.Key, StringComparer.Ordinal)
            .Take(MaxNames)
            .Select(metric => gauge.Measure(metric.Value, [.. Tags, new(tag, metric.Key[prefix.Length..])]));
}
