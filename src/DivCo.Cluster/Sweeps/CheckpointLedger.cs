using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Pure functions that decide which checkpoints of a trial are kept. The list of the
/// kept checkpoints is the trial's ledger. It's part of the sweep's stored state.
/// </summary>
internal static class CheckpointLedger
{
    /// <summary>Adds a trial's new checkpoints to its ledger. Drops those that neither keep_last nor keep_best retains, once they have their metrics.</summary>
    /// <param name="ledger">The checkpoints that are kept so far, oldest first.</param>
    /// <param name="changes">The trial's changes of code or data. Each version of a loop keeps its own best checkpoints.</param>
    /// <param name="candidates">The result of <see cref="TrialResult.ListCandidates"/>. These steps stay too.</param>
    /// <returns>The new ledger and the dropped checkpoints. Save the new ledger before you delete the dropped checkpoints.</returns>
    public static (IReadOnlyList<CheckpointEntry> Ledger, IReadOnlyList<CheckpointEntry> Dropped) Update(
        IReadOnlyList<CheckpointEntry> ledger,
        IReadOnlyList<CheckpointEntry> proposals,
        SweepSpec spec,
        TrialSpec trial,
        IReadOnlyList<InputChange>? changes = null,
        IReadOnlySet<int>? candidates = null
    )
    {
        var all = ledger.ToDictionary(entry => entry.Name);
        foreach (var proposal in proposals)
        {
            if (!all.TryGetValue(proposal.Name, out var known) || proposal.Completes(known))
            {
                all[proposal.Name] = proposal;
            }
        }

        var taken = CheckpointEntry.ToHistory(all.Values);

        // A checkpoint between two regular ones stays only while it's the newest, and takes the place of no other.
        var measured = taken.FindAll(entry => !entry.IsForRecovery(trial));
        var regular = taken.FindAll(entry => entry.IsRegular(trial));
        var last = regular.TakeLast(trial.Checkpoint.KeepLast).Concat(taken.TakeLast(1));
        var best = regular
            .Where(entry => entry.HasMetrics && GetMetricValue(entry, spec) is not null)
            .OrderBy(entry => TrialScores.ToScore(spec.Goal[0], GetMetricValue(entry, spec)!.Value))
            .ThenByDescending(entry => entry.Step)
            .GroupBy(entry => CountLaterChanges(spec, changes ?? [], entry.Step))
            .SelectMany(version => version.Take(trial.Checkpoint.KeepBest));
        var kept = last.Concat(best)
            .Concat(taken.Where(entry => entry.AwaitsMetrics(trial) || candidates?.Contains(entry.Step) == true))
            .Select(entry => entry.Name)
            .ToHashSet();

        // Checkpoints whose value isn't finite must not replace the last one that had a value.
        var valued = measured.FindAll(entry => GetMetricValue(entry, spec) is not null);
        var hasLostValue = measured.Exists(entry =>
            entry.IsUnmeasured || !double.IsFinite(entry.Metrics.GetValueOrDefault(spec.Goal[0].Name))
        );
        if (hasLostValue && valued.Count > 0 && !valued.Exists(entry => kept.Contains(entry.Name)))
        {
            kept.Add(valued[^1].Name);
        }

        return (
            [.. taken.Where(entry => kept.Contains(entry.Name))],
            [.. all.Values.Where(entry => !kept.Contains(entry.Name))]
        );
    }

    /// <summary>Counts the changes of code or data since a step got its metrics.</summary>
    public static int CountLaterChanges(SweepSpec spec, IReadOnlyList<InputChange> changes, int step) =>
        TrainingWay.Of(spec).ListMetricBreaks(changes).Count(change => change.Step >= step);

    private static double? GetMetricValue(CheckpointEntry entry, SweepSpec spec) =>
        Estimate.Read(entry.Metrics, spec.Goal[0].Name).Value is var value && double.IsFinite(value) ? value : null;
}
