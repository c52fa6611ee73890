using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>Simulated activation of the grain that coordinates the sweep.</summary>
internal sealed class SimulatedSweep
{
    /// <summary>Number of trials and checkpoints that fit into one record.</summary>
    private const int MostInOneRecord = 7;

    /// <summary>A trial with one update per step.</summary>
    private static readonly TrialSpec _trial = new()
    {
        Task = "paired",
        Model = new(),
        Shards = new() { Data = 6 },
        Steps = SimulatedTraining.Steps,
    };

    private readonly SimulatedCluster _cluster;
    private readonly Mistake _mistake;
    private readonly LiveTrials _live = new(TimeProvider.System, NullLogger.Instance);
    private readonly SimulatedRecord _record;
    private long _clock;

    public SimulatedSweep(SimulatedCluster cluster, int node, Mistake mistake, DateTimeOffset clock)
    {
        _cluster = cluster;
        Node = node;
        _mistake = mistake;
        _record = new SimulatedRecord(cluster, mistake);
        _clock = clock.ToUnixTimeMilliseconds();
        _live.BumpRevision(_record.Version, []);
        if (_record.IsKnown && !State.Phase.HasEnded())
        {
            Put(State);
        }
    }

    public int Node { get; }

    public CoordinatorState State => _record.State;

    /// <summary>True if the folder has changed, so that the grain must read the sweep anew.</summary>
    public bool IsStale => _record.IsStale;

    /// <summary>True if the sweep has a record, and the folder belongs to it.</summary>
    public bool IsCurrent => _record.IsKnown && !IsStale;

    public bool IsOver => IsCurrent && State.Phase.HasEnded() && State.CheckpointsToDelete.Count == 0;

    public long Revision => _mistake == Mistake.CountsRevisionsByTheClock ? _clock : _live.Revision;

    /// <summary>Summary of the sweep that watchers see.</summary>
    public string Shown =>
        string.Join(
            ' ',
            State.Trials.Select(trial => $"{trial.Phase}{trial.Checkpoints.Count}").Prepend($"{State.Phase}")
        );

    public void Change(Func<CoordinatorState, CoordinatorState> decide) => Write(decide(State));

    public void RunTurn(Resources resources)
    {
        if (IsOver || !IsCurrent || !_cluster.Folders.IsMounted)
        {
            return;
        }

        _record.CompleteCopy();
        var reports = new Dictionary<int, TrialReport>();
        foreach (var trial in State.Trials.Where(trial => !trial.Phase.HasEnded() && !_cluster.Happens(0.05)))
        {
            var order = new TrialOrder(
                trial.Run,
                $"{trial.Index}",
                _trial,
                resources,
                trial.Stop,
                [.. trial.Checkpoints.Reverse()]
            )
            {
                Identity = State.Identity,
                Inexact = State.Inexact,
            };
            if (_cluster.TrialOf(trial.Index, Node).Advance(order) is { } report && !_cluster.Happens(0.05))
            {
                reports[trial.Index] = report;
            }
        }

        var known = SweepPlan.ApplyReports(State, reports);
        foreach (var ended in reports.Keys.Where(index => !known.Trials[index].Phase.IsLive()).ToList())
        {
            var unlisted = _cluster
                .Disk.Intact(ended)
                .ExceptBy(known.Trials[ended].Checkpoints.Select(entry => entry.Name), entry => entry.Name)
                .ToList();
            if (_mistake == Mistake.DeletesWhatItDoesNotKnow)
            {
                unlisted.ForEach(entry => _cluster.Disk.Delete(ended, entry.Name));
            }

            known = SweepPlan.AddUnlisted(known, ended, unlisted);
        }

        if (
            Write(SweepPlan.Next(known))
            && State.CheckpointsToDelete.Count > 0
            && _cluster.Folders.Check(State.Identity).IsOwn
        )
        {
            foreach (var toDelete in State.CheckpointsToDelete.Where(MayDelete))
            {
                _cluster.Log(() => $"the sweep deletes {toDelete}");
                _cluster.Disk.Delete(toDelete.Trial, toDelete.Name);
            }

            Write(State with { CheckpointsToDelete = [] });
        }
    }

    private bool MayDelete(DroppedCheckpoint dropped)
    {
        var later = _cluster.Disk.FindIntact(
            dropped.Trial,
            State.Trials[dropped.Trial].Checkpoints.LastOrDefault()?.Name
        );
        return _cluster.Disk.FindIntact(dropped.Trial, dropped.Name) is { } entry
            && Deletion.Decide(CheckpointCleanup.CreateRequest(State, dropped.Trial, entry, later)).IsAllowed;
    }

    private bool Write(CoordinatorState next) => !SweepPlan.IsDecision(State, next) || Put(next);

    private bool Put(CoordinatorState next)
    {
        if (
            _mistake == Mistake.KeepsAllTrialsInOneRecord
                && next.Trials.Sum(trial => 1 + trial.Checkpoints.Count) > MostInOneRecord
            || !_record.Write(next)
        )
        {
            return false;
        }

        _cluster.Log(() =>
            $"the sweep at node {Node}: {string.Join("; ", next.Trials.Select(trial => $"{trial.Phase} in run {trial.Run} with {string.Join(' ', trial.Checkpoints.Select(entry => entry.Name))}"))}"
        );
        _clock++;
        _live.BumpRevision(_record.Version, []);
        return true;
    }
}
