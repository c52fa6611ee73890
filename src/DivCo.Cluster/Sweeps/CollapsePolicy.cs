using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.Rules;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The sweep's reaction to collapsed trials, set by <c>on_collapse</c>. With <c>report</c>, the trial's status shows the collapse, and training
/// continues. With <c>stop</c>, the trial saves a checkpoint and stops. With <c>restart</c>, the trial's checkpoints are deleted, and it starts again
/// from step 0 with a new seed. The earlier checkpoints are useless, because a collapsed model doesn't recover, and the collapse had already begun
/// when they were saved. The new seed depends only on the old seed and the number of restarts, so running the sweep again gives the same trials. A
/// trial restarts at most <see cref="MaxRestarts"/> times. After that, a collapse stops the trial.
/// </summary>
internal static class CollapsePolicy
{
    public const int MaxRestarts = 3;

    /// <param name="reported">Indices of the trials that have new reports.</param>
    public static CoordinatorState Apply(CoordinatorState state, IEnumerable<int> reported)
    {
        var (known, toDelete) = (TrialList.From(state.Trials), state.Doomed.ToList());
        var trials = reported
            .Select(index => known[index])
            .Select(trial =>
            {
                trial = trial.Collapse is { Found: not null, IsAnswered: false } ? HandleCollapse(trial, state) : trial;
                if (!trial.Restarting || trial.Phase.IsLive())
                {
                    return trial;
                }

                if (state.StopReason is not null)
                {
                    return trial with { Restarting = false };
                }

                toDelete.AddRange(trial.Checkpoints.Select(entry => new DroppedCheckpoint(trial.Index, entry.Name)));
                return Restart(trial);
            })
            .ToList();
        return state with { Trials = known.With(trials), Doomed = [.. toDelete.Distinct()] };
    }

    /// <summary>Returns a trial's seed after a restart. <paramref name="restarts"/> is the number of restarts, including this one.</summary>
    public static ulong DeriveSeed(ulong seed, int restarts) =>
        BinaryPrimitives.ReadUInt64LittleEndian(
            SHA256.HashData(Encoding.ASCII.GetBytes($"seed={seed}\nrestart={restarts}\n"))
        );

    private static TrialRecord HandleCollapse(TrialRecord trial, CoordinatorState state)
    {
        var answered = trial with { Collapse = trial.Collapse with { IsAnswered = true } };
        var restarts =
            state.Spec!.OnCollapse == SweepSpecRules.RestartOnCollapse
            && trial.Restarts < MaxRestarts
            && state.StopReason is null
            && !trial.Stop
            && trial.Origin is null; // otherwise, the trial began with a checkpoint that may be gone
        return state.Spec.OnCollapse is SweepSpecRules.StopOnCollapse or SweepSpecRules.RestartOnCollapse
            ? answered with
            {
                Stop = true,
                Restarting = restarts,
            }
            : answered;
    }

    private static TrialRecord Restart(TrialRecord trial) =>
        trial with
        {
            Run = trial.Run + 1,
            Stop = false,
            Restarting = false,
            Restarts = trial.Restarts + 1,
            Phase = TrialPhase.Queued,
            Reason =
                $"restarted with a new seed: {CollapseText.Describe(trial.Collapse.Found!.Step, trial.Collapse.Found.Reason)}",
            Step = 0,
            Metrics = [],
            Checkpoints = [],
            Collapse = new CollapseWatch(),
            Values = [],
            JudgedAt = 0,
            Rung = 0,
            Halt = TrialHalt.None,
            Reused = null,
            Resolved = null,
        };
}

/// <summary>
/// The data by which the collapse of a trial is detected: metrics of its latest checkpoints, and the best values
/// so far. These metrics don't depend on the number of workers, so a trial that is run again gets the same
/// result. Three checkpoints in a row must show a collapse, because the losses of a single step are too noisy.
/// </summary>
[GenerateSerializer, Immutable]
public sealed record CollapseWatch
{
    /// <summary>Metrics of the latest checkpoints, oldest first.</summary>
    [Id(0)]
    public IReadOnlyList<CollapseMetrics> Window { get; init; } = [];

    /// <summary>Largest sample variance so far.</summary>
    [Id(1)]
    public double BestVariance { get; init; }

    /// <summary>Largest contrastive margin so far. At most 1.</summary>
    [Id(2)]
    public double BestMargin { get; init; }

    /// <summary>The first collapse that was found. Null if there is none so far.</summary>
    [Id(3)]
    public CollapseFinding? Found { get; init; }

    /// <summary>True if the sweep has already reacted to the collapse, as set by <c>on_collapse</c>.</summary>
    [Id(4)]
    public bool IsAnswered { get; init; }

    /// <summary>Adds new checkpoints, and skips those that were added before. After the first collapse, nothing is added any more.</summary>
    internal CollapseWatch Add(IReadOnlyList<CheckpointEntry> proposals, TrialSpec trial)
    {
        var watch = this;
        foreach (var proposal in proposals.OrderBy(proposal => proposal.Step))
        {
            if (watch.Found is null && (watch.Window.Count == 0 || proposal.Step > watch.Window[^1].Step))
            {
                watch = watch.Add(CollapseMetrics.FromCheckpoint(proposal, trial), trial.Task);
            }
        }

        return watch;
    }

    /// <summary>Adds a report of the trial. If the trial failed because a loss became NaN or infinite, this counts as a collapse.</summary>
    internal CollapseWatch AddEnd(TrialReport report)
    {
        var broken = CollapseMetrics.FindNotFinite(report.Metrics);
        return Found is not null || report.Phase != TrialPhase.Failed || broken is null
            ? this
            : this with
            {
                Found = new CollapseFinding(report.Step, CollapseRule.DescribeNotFinite(broken), Evidence()),
            };
    }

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
                Found = new CollapseFinding(metricValues.Step, reason, watch.Evidence()),
            }
            : watch;
    }

    private Dictionary<string, double> Evidence()
    {
        var last = Window.Count > 0 ? Window[^1] : new CollapseMetrics(0, null, null, null, null);
        var evidence = new Dictionary<string, double>
        {
            ["best_sample_variance"] = BestVariance,
            ["best_contrastive_margin"] = BestMargin,
        };
        foreach (
            var (name, value) in ((string, double?)[])
                [
                    (MetricNames.SampleVariance, last.Variance),
                    (MetricNames.LossD, last.LossD),
                    ("contrastive_margin", last.Margin),
                ]
        )
        {
            if (value is { } known)
            {
                evidence[name] = known;
            }
        }

        return evidence;
    }
}

/// <summary>A collapse and the metrics that show it.</summary>
[GenerateSerializer, Immutable]
public sealed record CollapseFinding(
    [property: Id(0)] int Step,
    [property: Id(1)] string Reason,
    [property: Id(2)] Dictionary<string, double> Evidence
);
