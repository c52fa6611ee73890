using DivCo.Formats;

namespace DivCo.Engine.Diagnosis;

/// <summary>The numbers that a trial's updates have left for reports, and its skips. It's the same on every worker.</summary>
/// <remarks>Only <see cref="Skips"/> knows of skipped updates. Their losses and norms would hide those that have trained the weights.</remarks>
public sealed record TrainingHistory
{
    public static TrainingHistory Empty { get; } = new();

    /// <summary>The latest losses of all updates in a step, by metric name.</summary>
    public IReadOnlyDictionary<string, double> Losses { get; init; } = new Dictionary<string, double>();

    /// <summary>The latest gradient norms, learning rates and loss scales, by metric name.</summary>
    public IReadOnlyDictionary<string, double> Gauges { get; init; } = new Dictionary<string, double>();

    /// <summary>The losses and gradient norms since the last report, by metric name.</summary>
    public IReadOnlyDictionary<string, CurveSummary> Summaries { get; init; } = new Dictionary<string, CurveSummary>();

    /// <summary>Null for a built-in task, and until a Python step has its first loss.</summary>
    public RecentLoss? RecentLoss { get; init; }

    /// <summary>Null unless the trial has a <see cref="Patience"/>, and has reached a checkpoint.</summary>
    public Plateau? Plateau { get; init; }

    /// <summary>Null for a built-in task, and until a loop has validated.</summary>
    public LatestValidation? Validation { get; init; }

    public SkipHistory Skips { get; init; } = SkipHistory.None;

    public Timeline Timeline { get; init; } = Timeline.Empty;

    /// <summary>False for the state from which the trial starts.</summary>
    public bool HasUpdates { get; init; }

    /// <summary>Returns the history after more updates, oldest first.</summary>
    /// <param name="mainLoss">The name of the loss for <see cref="RecentLoss"/>. Null if there is none.</param>
    public TrainingHistory Add(IReadOnlyCollection<UpdateRecord> records, string? mainLoss = null)
    {
        if (records.Count == 0)
        {
            return this;
        }

        var losses = Sort(Losses);
        var gauges = Sort(Gauges);
        var summaries = Sort(Summaries);
        var skips = Skips;
        var recent = RecentLoss;
        foreach (var record in records)
        {
            skips = skips.Add(record.Step, record.Update, record.Outcome);
            foreach (var (network, rate) in record.Rates)
            {
                gauges[MetricNames.RatePrefix + network] = rate;
            }

            if (record.LossScale is { } scale)
            {
                gauges[MetricNames.ScalePrefix + record.Update] = scale;
            }

            if (record.Outcome != UpdateOutcome.Applied)
            {
                continue;
            }

            foreach (var (name, loss) in record.Losses)
            {
                losses[name] = loss;
                Summarize(name, loss, record.Step);
                if (name == mainLoss)
                {
                    recent = (recent ?? RecentLoss.Empty).Add(record.Step, loss);
                }
            }

            foreach (var (network, norm) in record.Norms)
            {
                gauges[MetricNames.NormPrefix + network] = norm;
                Summarize(MetricNames.NormPrefix + network, norm, record.Step);
            }
        }

        return this with
        {
            Losses = losses,
            Gauges = gauges,
            Summaries = summaries,
            RecentLoss = recent,
            Skips = skips,
            HasUpdates = true,
        };

        void Summarize(string name, double value, int step) =>
            summaries[name] = summaries.GetValueOrDefault(name)?.Add(value, step) ?? new(value, 1, value, step);
    }

    /// <summary>Returns the metrics of a checkpoint: the latest losses, and the recent loss and the number of skips if there are any.</summary>
    public IReadOnlyDictionary<string, double> ListMetrics()
    {
        var metrics = Sort(Losses);
        if (RecentLoss is not null)
        {
            metrics.TryAdd(MetricNames.RecentLoss, RecentLoss.Mean);
        }

        if (Skips.Total > 0)
        {
            metrics.TryAdd(MetricNames.SkippedUpdates, Skips.Total);
        }

        return metrics;
    }

    /// <summary>Returns the metrics that only reports have. See <see cref="MetricNames.IsDiagnostic"/>.</summary>
    public IReadOnlyDictionary<string, double> ListDiagnostics()
    {
        var metrics = Sort(Gauges);
        foreach (var (name, summary) in Summaries)
        {
            metrics[MetricNames.MeanPrefix + name] = summary.Sum / summary.Count;
            metrics[MetricNames.MaxPrefix + name] = summary.Max;
            metrics[MetricNames.MaxStepPrefix + name] = summary.MaxStep;
        }

        return metrics;
    }

    /// <summary>Returns true if the reports of the training have a metric of this name, or may get one from divco.</summary>
    public bool HasMetric(string name) =>
        IsCurve(name) || MetricNames.IsSummary(name, IsCurve) || MetricNames.IsAuxiliary(name);

    /// <summary>Returns the history after a report, from which the next means and maxima count.</summary>
    public TrainingHistory AfterReport() => this with { Summaries = Empty.Summaries };

    private bool IsCurve(string name) => Losses.ContainsKey(name) || Gauges.ContainsKey(name);

    private static SortedDictionary<string, T> Sort<T>(IReadOnlyDictionary<string, T> values) =>
        new(values.ToDictionary(), StringComparer.Ordinal);
}

/// <summary>The values of a curve since the last report.</summary>
/// <param name="Max">The largest value, or the first NaN.</param>
/// <param name="MaxStep">The first step with that value, counted from 1.</param>
public sealed record CurveSummary(double Sum, int Count, double Max, int MaxStep)
{
    public CurveSummary Add(double value, int step)
    {
        var isLargest = value > Max || (double.IsNaN(value) && !double.IsNaN(Max));
        return isLargest ? new(Sum + value, Count + 1, value, step) : new(Sum + value, Count + 1, Max, MaxStep);
    }
}
