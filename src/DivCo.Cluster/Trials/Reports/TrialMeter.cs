using DivCo.Cluster.Storage;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Metrics about one trial while its grain is active on this silo: its phase, its changes, its latest values, and how long its quorums take to form.
/// </summary>
internal sealed class TrialMeter(TrialId id, TimeProvider time)
{
    private readonly StateCount _count = new(ClusterTelemetry.Trials);
    private readonly GrainGauge _stalled = new(ClusterTelemetry.Stalled);
    private readonly GrainGauge _blocked = new(ClusterTelemetry.Blocked);
    private readonly GrainGauge _undecided = new(ClusterTelemetry.Undecided);
    private Dictionary<string, double> _lastReport = [];
    private long? _formingSince;

    /// <param name="before">The state before the change. Null if nothing changed and the state was just loaded.</param>
    public void Record(TrialState? before, TrialState now, TrialMetrics metrics)
    {
        if (now.Order is not { Owner: var owner })
        {
            StopCounting();
            return;
        }

        if (before?.Order is null)
        {
            ClusterTelemetry.InitializeCounters(owner);
        }

        _count.SetState(now.Phase.HasEnded() ? null : now.StateName, owner);
        SetValues(now, metrics);
        if (before is null || (before.Order is not null && before.Phase == now.Phase))
        {
            return;
        }

        ClusterTelemetry.CountTrialTransition(now.StateName, owner);
        switch (TrialTransitions.Find(before, now))
        {
            case TrialTransition.Preempted:
                ClusterTelemetry.CountPreemption(owner);
                break;
            case TrialTransition.Moved:
                ClusterTelemetry.CountMove(owner);
                break;
            case TrialTransition.Ended or TrialTransition.Failed:
                ClusterTelemetry.Live.End($"{id}", ReadValues(now, metrics).ListAtEnd());
                break;
            case null
            or TrialTransition.Requested
            or TrialTransition.Started
            or TrialTransition.Interrupted
            or TrialTransition.Changed:
                break;
        }
    }

    public void RecordReport(TrialState state, TrialMetrics metrics, Dictionary<string, double> report)
    {
        _lastReport = report;
        SetValues(state, metrics);
    }

    /// <param name="cause">Why the trial forms a new quorum (set of workers). Null if it doesn't form one.</param>
    public void Record(QuorumCause? cause, QuorumPhase phase)
    {
        if (cause is { } began)
        {
            ClusterTelemetry.CountQuorumChange(ClusterTelemetry.ToSnakeCase(began));
            _formingSince ??= time.GetTimestamp();
        }

        if (phase == QuorumPhase.Running && _formingSince is { } since)
        {
            ClusterTelemetry.RecordQuorumTime(time.GetElapsedTime(since));
            _formingSince = null;
        }
    }

    /// <summary>Records what keeps the trial from training: a stall, or output that can't be written. Null if nothing does.</summary>
    public void RecordBlocker(Blocker? blocker)
    {
        _stalled.Set(blocker is { StalledFor: not null } ? 1 : 0);
        _blocked.Set(blocker is { StalledFor: null } ? 1 : 0);
    }

    public void RecordConflict(TrialConflict conflict) => _undecided.Set(conflict == TrialConflict.None ? 0 : 1);

    /// <summary>Removes the trial from this silo's metrics. If the trial's grain moves to another silo, that silo counts the trial.</summary>
    public void StopCounting()
    {
        _count.SetState(null);
        ClusterTelemetry.Live.Remove($"{id}");
        RecordBlocker(null);
        RecordConflict(TrialConflict.None);
    }

    /// <summary>Only a trial with devices has its own series, so that the devices bound their number.</summary>
    private void SetValues(TrialState state, TrialMetrics metrics)
    {
        if (state is { Phase: TrialPhase.Running, Lease: not null })
        {
            ClusterTelemetry.Live.Set($"{id}", ReadValues(state, metrics).ListWhileRunning());
        }
        else
        {
            ClusterTelemetry.Live.Remove($"{id}");
        }
    }

    private TrialValues ReadValues(TrialState state, TrialMetrics metrics) =>
        new(id, state, metrics.Step, metrics.Latest, _lastReport);
}
