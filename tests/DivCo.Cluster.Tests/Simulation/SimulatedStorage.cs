using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;
using DivCo.Training.Checkpoints;

namespace DivCo.Cluster.Tests.Simulation;

internal enum Outcome
{
    Written,

    /// <summary>Another activation wrote first.</summary>
    Overtaken,

    /// <summary>The disk is full or the record is too large.</summary>
    Refused,
}

/// <summary>Simulated store of all records, with compare-and-swap. Its disk is full at times, and all records may be lost.</summary>
internal sealed class SimulatedRecords
{
    private readonly Dictionary<string, (long Version, object Value)> _records = [];

    public bool IsFull { get; set; }

    public long VersionOf(string key) => _records.GetValueOrDefault(key).Version;

    public T? Read<T>(string key)
        where T : class => (T?)_records.GetValueOrDefault(key).Value;

    public Outcome Write(string key, long version, object value)
    {
        if (VersionOf(key) != version)
        {
            return Outcome.Overtaken;
        }

        if (IsFull)
        {
            return Outcome.Refused;
        }

        _records[key] = (version + 1, value);
        return Outcome.Written;
    }

    public void Lose() => _records.Clear();
}

/// <summary>Simulated results folder, which survives the loss of the records.</summary>
internal sealed class SimulatedDisk
{
    private readonly Dictionary<(int Trial, string Name), CheckpointEntry> _checkpoints = [];

    public bool Has(int trial, string name) => _checkpoints.ContainsKey((trial, name));

    public IEnumerable<string> Names(int trial) =>
        _checkpoints.Keys.Where(key => key.Trial == trial).Select(key => key.Name).ToList();

    public CheckpointEntry Write(int trial, int step, uint epoch, ulong weights)
    {
        var name = CheckpointName.Format(step, epoch);
        return _checkpoints[(trial, name)] = new CheckpointEntry(
            name,
            name,
            $"{trial}:{name}",
            step,
            epoch,
            new Dictionary<string, double> { ["loss_g"] = step },
            $"{weights}",
            $"{weights}",
            DateTimeOffset.UnixEpoch
        );
    }

    public void Delete(int trial, string name) => _checkpoints.Remove((trial, name));

    public FoundCheckpoints Found(int trial)
    {
        var whole = _checkpoints.Where(entry => entry.Key.Trial == trial).Select(entry => entry.Value).ToList();
        return new FoundCheckpoints(whole.Select(entry => entry.Epoch).DefaultIfEmpty(0u).Max(), whole);
    }
}

/// <summary>Simulated device pool. The product's own functions make its decisions. Its records survive the death of any node.</summary>
internal sealed class SimulatedPool(SimulatedCluster cluster)
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(10);
    private readonly Dictionary<string, DateTimeOffset> _renewed = [];
    private readonly List<WaitingTrial> _queue = [];
    private DevicePoolState _state = new();

    public LeaseDecision Acquire(string trial, int min, int max, bool exclusive)
    {
        if (_queue.All(waiter => waiter.TrialId != trial))
        {
            var place = exclusive ? _queue.Count(waiter => waiter.IsExclusive) : _queue.Count;
            _queue.Insert(place, new WaitingTrial(trial, min) { IsExclusive = exclusive });
        }

        var decision = DeviceLeases.Decide(_state, cluster.Devices, _queue, trial, min, max);
        if (decision.Lease is { } lease)
        {
            (_state, _renewed[trial]) = (DeviceLeases.Grant(_state, lease), cluster.Now);
            _queue.RemoveAll(waiter => waiter.TrialId == trial);
        }

        return decision;
    }

    public LeaseExtension Extend(string trial, long token, int max, bool exclusive)
    {
        var extension = LeaseGrowth.Decide(_state, cluster.Devices, _queue, trial, token, max, exclusive);
        if (extension.Lease is { } lease)
        {
            (_state, _renewed[trial]) = (DeviceLeases.Grant(_state, lease), cluster.Now);
        }

        return extension;
    }

    public void Shrink(string trial, long token, IReadOnlyCollection<string> devices) =>
        _state = DeviceLeases.Shrink(_state, trial, token, devices);

    public void Release(string trial, long token)
    {
        _queue.RemoveAll(waiter => waiter.TrialId == trial);
        _state = DeviceLeases.Release(_state, trial, token);
    }

    public void Expire()
    {
        foreach (
            var lease in _state.Leases.Values.Where(lease => cluster.Now - _renewed[lease.TrialId] > _timeout).ToList()
        )
        {
            Release(lease.TrialId, lease.Token);
        }
    }

    public void Lose()
    {
        _state = new DevicePoolState();
        _queue.Clear();
    }
}
