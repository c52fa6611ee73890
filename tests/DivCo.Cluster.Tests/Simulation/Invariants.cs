using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Trials.Model;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// Invariants that must hold at every moment, no matter what has failed. One invariant is that a simulated client, the watcher, always sees the
/// current state of the sweep.
/// </summary>
/// <param name="mustNotWaitForData">True if the other trials must end even while trial 0 hangs because it can't read its data.</param>
internal sealed class Invariants(SimulatedCluster cluster, bool isWatched, bool mustNotWaitForData, Mistake mistake)
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(15);

    private readonly HashSet<(int Trial, string Name)> _finished = [];
    private DateTimeOffset? _unseenSince;
    private string _shown = "";
    private long _seen;

    /// <returns>A description of the violated invariant. Null if all hold.</returns>
    public string? FindViolation(SimulatedSweep? sweep)
    {
        Watch(sweep);
        _finished.UnionWith(
            (sweep?.State.Trials ?? [])
                .Where(trial => trial.Phase.HasEnded())
                .SelectMany(trial => trial.Checkpoints.Select(entry => (trial.Index, entry.Name)))
        );
        if (cluster.Now - _unseenSince > _timeout)
        {
            return $"watchers are shown '{_shown}', and the sweep is '{sweep?.Shown}'";
        }

        var lost = _finished.FirstOrDefault(kept => !cluster.Disk.Has(kept.Trial, kept.Name));
        return lost.Name is not null ? $"{lost.Name} of trial {lost.Trial}, which had ended, is gone"
            : cluster.Trials.FirstOrDefault(trial =>
                trial.State is { Phase: TrialPhase.Queued, Order.Stop: false }
                && trial.Waits > 4
                && trial.Note.Waiting == ""
            )
                is { } silent
                ? $"trial {silent.Index} waits and does not say for what: {silent.Note}"
            : mustNotWaitForData
            && cluster.IsEndOfHang
            && sweep?.State.Trials is not [_, { Phase: TrialPhase.Succeeded or TrialPhase.Stopped }, ..]
                ? "a trial waits for data that another one reads"
            : null;
    }

    /// <summary>
    /// Forgets which checkpoints must still exist. Call this when the sweep is resumed, because trials may then delete old checkpoints.
    /// </summary>
    public void Forget() => _finished.Clear();

    /// <summary>Describes an error in the training of a trial that succeeded. Null if it trained correctly.</summary>
    public static string? FindIncompleteTraining(TrialRecord trial) =>
        trial.Checkpoints.LastOrDefault() is { Step: SimulatedTraining.Steps } last
        && History.IsWhole(ulong.Parse(last.StateSha256, null), SimulatedTraining.Steps)
            ? null
            : $"trial {trial.Index} succeeded without its last checkpoint, or with an update twice: {trial.Checkpoints.LastOrDefault()}";

    /// <summary>Shows the sweep to the watcher if its revision has changed. A smaller revision means that the sweep was submitted again.</summary>
    private void Watch(SimulatedSweep? sweep)
    {
        if (sweep is null || !isWatched)
        {
            return;
        }

        if (sweep.Revision > _seen || (sweep.Revision < _seen && mistake != Mistake.CountsRevisionsByTheClock))
        {
            (_seen, _shown) = (sweep.Revision, sweep.Shown);
        }

        _unseenSince = sweep.Shown == _shown ? null : _unseenSince ?? cluster.Now;
    }
}
