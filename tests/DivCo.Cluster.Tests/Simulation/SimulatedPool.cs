using DivCo.Cluster.Devices;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>The product's device pool on the simulation's clock. It survives the death of any node, and checks its leases after each turn.</summary>
internal sealed class SimulatedPool
{
    private const string Urgent = "urgent/0";

    private readonly FakeTimeProvider _time = new(DateTimeOffset.UnixEpoch);
    private readonly SimulatedCluster _cluster;
    private DevicePool _pool;
    private List<Assignment> _assignments = [];

    public SimulatedPool(SimulatedCluster cluster)
    {
        _cluster = cluster;
        _pool = new(new(), _time);
    }

    public PoolAnswer Request(DeviceRequest request, long token)
    {
        var answer = _pool.Request(request, token);
        if (token != 0 || !_pool.HasNews)
        {
            return answer;
        }

        // The pool would notify a queued trial within the same tick.
        RunTurn();
        return _pool.Request(request, token);
    }

    /// <summary>Adds or ends a trial of another sweep that has a higher priority, and needs all devices but one.</summary>
    public void SetUrgentTrial(bool isPresent)
    {
        if (isPresent)
        {
            _pool.Request(new(Urgent, Math.Max(1, _cluster.Devices.Count - 1), Priority: 1), token: 0);
        }
        else
        {
            _pool.Release(Urgent, token: 0, keepsPlace: false);
        }
    }

    /// <summary>Sets or lifts a limit of devices for all trials.</summary>
    public void SetLimit(int? devices) =>
        _pool.AnnounceQuotas("gateway", [new("everybody", new([""])) { MaxDevices = devices }]);

    public bool IsQueued(string trial) =>
        _assignments.Exists(one =>
            one.Request.TrialId == trial && one is { Held: [], Wait.Cause: WaitCause.Turn or WaitCause.Limit }
        );

    public void Shrink(string trial, long token, IReadOnlyCollection<string> devices) =>
        _pool.Shrink(trial, token, devices);

    public void Release(string trial, long token, bool keepsPlace) => _pool.Release(trial, token, keepsPlace);

    public void RunTurn()
    {
        _time.SetUtcNow(_cluster.Now);
        _pool.RemoveSilent();
        var turn = _pool.Plan(_cluster.Devices);
        _pool.Publish(turn);
        _assignments = turn.Assignments;
        if (
            turn.MustBeStored
            && (Devices.TestPool.FindViolation(turn) ?? Devices.TestPool.FindExceeded(turn)) is { } violation
        )
        {
            _cluster.Invariants.Report(violation);
        }
    }

    /// <summary>Makes a backup of the pool's record, and returns the action that restores it.</summary>
    public Action BackUp()
    {
        var backup = _pool.State.Copy();
        return () => _pool = new(backup, _time);
    }

    public void Lose() => _pool = new(new(), _time);
}
