using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Pure functions that decide which checkpoints of a trial are kept. The list of the
/// kept checkpoints is the trial's ledger. It's part of the sweep's stored state.
/// </summary>
internal static class CheckpointLedger
{
    /// <summary>Adds a trial's new checkpoints to its ledger. Drops the checkpoints that neither keep_last nor keep_best retains.</summary>
    /// <param name="ledger">The checkpoints that are kept so far, oldest first.</param>
    /// <returns>The new ledger and the dropped checkpoints. Save the new ledger before you delete the dropped checkpoints.</returns>
    /// <remarks>
    /// A trial may have to resume from an earlier step, because its later checkpoints are damaged or the workers that wrote them were lost. Each new
    /// checkpoint then replaces the old checkpoints of the same step and of all later steps.
    /// </remarks>
    public static (IReadOnlyList<CheckpointEntry> Ledger, IReadOnlyList<CheckpointEntry> Dropped) Update(
        IReadOnlyList<CheckpointEntry> ledger,
        IReadOnlyList<CheckpointEntry> proposals,
        SweepSpec spec,
        CheckpointSpec policy
    )
    {
        var (taken, refused) = (ledger.ToList(), new List<CheckpointEntry>());
        foreach (var proposal in proposals.Where(proposal => !proposal.HasOnlyMetrics))
        {
            if (taken.FindIndex(known => known.Name == proposal.Name) is >= 0 and var same)
            {
                if (proposal.Completes(taken[same]))
                {
                    taken[same] = proposal;
                }

                continue;
            }

            if (proposal.IsStale(taken))
            {
                refused.Add(proposal);
                continue;
            }

            refused.AddRange(taken.Where(known => known.Step >= proposal.Step));
            taken.RemoveAll(known => known.Step >= proposal.Step);
            taken.Add(proposal);
        }

        var last = taken.TakeLast(policy.KeepLast);
        var best = taken
            .Where(entry => GetMetricValue(entry, spec) is not null)
            .OrderByDescending(entry => Rank(GetMetricValue(entry, spec)!.Value, spec))
            .Take(policy.KeepBest);
        var kept = last.Concat(best).Select(entry => entry.Name).ToHashSet();
        return (
            [.. taken.Where(entry => kept.Contains(entry.Name))],
            [.. refused, .. taken.Where(entry => !kept.Contains(entry.Name))]
        );
    }

    /// <summary>
    /// Returns the trial's latest value of the sweep's metric. Null if the trial has no value yet, or if the value is NaN or infinite.
    /// </summary>
    public static double? GetMetricValue(TrialRecord trial, SweepSpec spec)
    {
        if (trial.Values.Count > 0)
        {
            var value = trial.Values[^1].Values[0];
            return double.IsFinite(value) ? value : null;
        }

        return trial.Checkpoints.Count == 0 ? null : GetMetricValue(trial.Checkpoints[^1], spec);
    }

    private static double? GetMetricValue(CheckpointEntry entry, SweepSpec spec) =>
        entry.Metrics.TryGetValue(spec.Metric.Name, out var value) && double.IsFinite(value) ? value : null;

    private static double Rank(double value, SweepSpec spec) => spec.Metric.Goal == "minimize" ? -value : value;
}
