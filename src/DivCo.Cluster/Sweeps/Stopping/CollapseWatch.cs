using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The data by which the collapse of a trial is detected: metrics of its latest checkpoints, and the best values
/// so far. These metrics don't depend on the number of workers, so a trial that is run again gets the same
/// result. Three checkpoints in a row must show a collapse, because the losses of a single step are too noisy.
/// </summary>
public sealed record CollapseWatch
{
    /// <summary>Metrics of the latest checkpoints, oldest first.</summary>
    public IReadOnlyList<CollapseMetrics> Window { get; init; } = [];

    /// <summary>Largest sample variance so far.</summary>
    public double BestVariance { get; init; }

    /// <summary>Largest contrastive margin so far. At most 1.</summary>
    public double BestMargin { get; init; }

    /// <summary>The first collapse that was found. Null if there is none so far.</summary>
    public CollapseFinding? Found { get; init; }

    /// <summary>
    /// Adds new checkpoints, and skips those that were added before. After the first collapse, nothing is added any more.
    /// A checkpoint that only exists because the trial was interrupted there doesn't count.
    /// </summary>
    internal CollapseWatch Add(IReadOnlyList<CheckpointEntry> proposals, TrialSpec trial)
    {
        // The rule reads divco's own metrics. A loop may use their names for anything.
        if (!TrainingWay.Of(trial).Defines(MetricNames.SampleVariance))
        {
            return this;
        }

        var watch = this;
        var regular = proposals.Where(proposal =>
            proposal is { HasMetrics: true, IsUnmeasured: false } && CheckpointSteps.Contain(trial, proposal.Step)
        );
        foreach (var proposal in regular.OrderBy(proposal => proposal.Step))
        {
            if (watch.Found is null && (watch.Window.Count == 0 || proposal.Step > watch.Window[^1].Step))
            {
                watch = watch.Add(CollapseMetrics.FromCheckpoint(proposal, trial), trial.Task);
            }
        }

        return watch;
    }

    /// <summary>Adds a report of the trial. A divergence counts as a collapse, so that none of the trial's earlier values counts.</summary>
    internal CollapseWatch AddEnd(TrialReport report) =>
        Found is null && report.HasDiverged
            ? this with
            {
                Found = new CollapseFinding(report.Step, "the training has diverged"),
            }
            : this;

    private CollapseWatch Add(CollapseMetrics metricValues, string task)
    {
        var watch = this with
        {
            Window = [.. Window.TakeLast(CollapseRule.Checkpoints - 1), metricValues],
            BestVariance = Math.Max(BestVariance, metricValues.Variance ?? 0),
            BestMargin = Math.Max(BestMargin, metricValues.Margin ?? 0),
        };
        return CollapseRule.FindCollapse(watch, task) is { } reason
            ? watch with
            {
                Found = new CollapseFinding(metricValues.Step, reason),
            }
            : watch;
    }
}

/// <summary>A collapse. Its reason names the metrics that show it.</summary>
public sealed record CollapseFinding(int Step, string Reason);
