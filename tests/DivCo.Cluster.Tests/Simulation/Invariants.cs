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
    private readonly Dictionary<int, int> _durableSteps = [];
    private readonly Dictionary<int, DateTimeOffset> _starvedSince = [];
    private string? _reported;
    private DateTimeOffset? _unseenSince;
    private string _shown = "";
    private long _seen;

    /// <returns>A description of the violated invariant. Null if all hold.</returns>
    public string? FindViolation(SimulatedSweep? sweep)
    {
        if ((_reported ?? FindLostStep() ?? FindStarvation()) is { } violation)
        {
            return violation;
        }

        Watch(sweep);

        // A trial that has to run alone does wait for the others, whatever they do.
        mustNotWaitForData &= !cluster.Trials.Any(trial => trial.State.Crashes.IsLastTry);
        _finished.UnionWith(
            (sweep is { IsCurrent: true } ? sweep.State.Trials : [])
                .Where(trial => trial.Phase.HasEnded())
                .SelectMany(trial => trial.Checkpoints.Select(entry => (trial.Index, entry.Name)))
                .Where(kept => cluster.Disk.Has(kept.Index, kept.Name))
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

    /// <summary>Records a violation that another part of the simulation has seen.</summary>
    public void Report(string violation) => _reported ??= violation;

    /// <summary>Checks a quorum that has just chosen its state: it must not fall behind a checkpoint on disk, or use its epoch.</summary>
    public void CheckStart(int trial, TrialState state)
    {
        var quorum = state.Quorum;
        foreach (var checkpoint in cluster.Disk.Intact(trial))
        {
            if (QuorumSource.FromCheckpoint(checkpoint, 1).Commit.IsAheadOf(quorum.Source!.Commit))
            {
                Report($"trial {trial} starts from {quorum.Source}, although it has {checkpoint.Name}");
            }
            else if (checkpoint.Epoch >= quorum.Epoch)
            {
                Report($"trial {trial} forms quorum {quorum.Epoch}, although it has {checkpoint.Name}");
            }
        }
    }

    /// <summary>Exempts a checkpoint that is damaged.</summary>
    public void Excuse(int trial, string name)
    {
        cluster.Disk.Excused.Add((trial, name));
        _durableSteps.Remove(trial);
    }

    /// <summary>Checks that no trial waits for long while another one has more devices than it needs, once the faults are over.</summary>
    private string? FindStarvation()
    {
        if (
            !cluster.GrowsTrials
            || cluster.IsFaulty
            || cluster.Devices.DistinctBy(device => device.HardwareClass).Count() > 1
        )
        {
            return null;
        }

        var trials = cluster.Trials.GroupBy(trial => trial.Index).Select(activations => activations.Last()).ToList();
        var grown = trials.Find(trial => trial.State is { Phase: TrialPhase.Running, Lease.Devices.Count: > 1 });
        foreach (var trial in trials)
        {
            if (grown is null || trial.Note.HasProblem || !cluster.Pool.IsQueued($"{trial.Index}"))
            {
                _starvedSince.Remove(trial.Index);
            }
            else if (
                !_starvedSince.TryAdd(trial.Index, cluster.Now)
                && cluster.Now - _starvedSince[trial.Index] > _timeout
            )
            {
                return $"trial {trial.Index} starves, while trial {grown.Index} has more devices than it needs";
            }
        }

        return null;
    }

    /// <summary>Checks that the newest durable step of each trial never goes down.</summary>
    private string? FindLostStep()
    {
        for (var trial = 0; trial < SimulatedCluster.TrialCount; trial++)
        {
            var step = cluster
                .Disk.Intact(trial)
                .Where(checkpoint => !cluster.Disk.Excused.Contains((trial, checkpoint.Name)))
                .Select(checkpoint => checkpoint.Step)
                .DefaultIfEmpty()
                .Max();
            if (step < _durableSteps.GetValueOrDefault(trial))
            {
                return $"the newest durable step of trial {trial} went from {_durableSteps[trial]} down to {step}";
            }

            _durableSteps[trial] = step;
        }

        return null;
    }

    /// <summary>
    /// Forgets which checkpoints must still exist. Call this when the sweep is resumed, or its record goes back in time,
    /// because trials may then train on and drop old checkpoints. In the second case, the watcher also connects again.
    /// </summary>
    public void Forget()
    {
        _finished.Clear();
        _seen = mistake == Mistake.CountsRevisionsByTheClock ? _seen : 0;
    }

    /// <summary>Forgets the checkpoints of a folder that a user has removed or replaced. Those of the new folder must stay from now on.</summary>
    public void ForgetFolder()
    {
        Forget();
        _durableSteps.Clear();
        FindLostStep();
    }

    /// <summary>Describes an error in the training of a trial that succeeded. Null if it trained correctly.</summary>
    public string? FindIncompleteTraining(TrialRecord trial)
    {
        var isRight = trial.Checkpoints.LastOrDefault() is { Step: SimulatedTraining.Steps } last
            ? History.IsWhole(ulong.Parse(last.StateSha256, null), SimulatedTraining.Steps)
                && cluster.Disk.Has(trial.Index, last.Name)
            : cluster.Disk.Excused.Any(one =>
                one.Trial == trial.Index && FoundCheckpoints.Locate(one.Name).Step == SimulatedTraining.Steps
            );
        return isRight
            ? null
            : $"trial {trial.Index} succeeded without its last checkpoint, or with an update twice: {trial.Checkpoints.LastOrDefault()}";
    }

    /// <summary>Shows the sweep to the watcher if its revision has changed. A smaller revision means that the sweep was submitted again.</summary>
    private void Watch(SimulatedSweep? sweep)
    {
        if (sweep is not { IsCurrent: true } || !isWatched)
        {
            return;
        }

        if (sweep.Revision > _seen || (sweep.Revision < _seen && mistake != Mistake.CountsRevisionsByTheClock))
        {
            _seen = sweep.Revision;
            _shown = sweep.Shown;
        }

        _unseenSince = sweep.Shown == _shown ? null : _unseenSince ?? cluster.Now;
    }
}
