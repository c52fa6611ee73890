namespace DivCo.Cluster.Devices;

/// <summary>
/// The times at which silos, lease holders and waiting trials last contacted the pool, measured on this process' monotonic clock. An entry expires if
/// it isn't renewed within <paramref name="timeout"/>. The times are only in memory.
/// </summary>
internal sealed class PoolLiveness(TimeSpan timeout, TimeProvider time)
{
    private readonly Dictionary<string, (IReadOnlyList<Device> Devices, long LastSeen)> _silos = [];

    /// <summary>The devices of each silo's last process that has begun to shut down. Those of its next process have another incarnation.</summary>
    private readonly Dictionary<string, IReadOnlyList<Device>> _closed = [];
    private readonly Dictionary<string, long> _renewed = [];
    private readonly List<(WaitingTrial Waiter, long LastSeen, long Since)> _queue = [];

    public IEnumerable<Device> Devices => _silos.Values.SelectMany(silo => silo.Devices);

    /// <summary>
    /// Trials without a lease, by priority. Within a priority, interrupted trials come before new trials. Otherwise, the order is that of the first
    /// requests. Trials that must run alone come before all others, or those that make room for them would get their devices back.
    /// </summary>
    public IReadOnlyList<WaitingTrial> Waiting =>
        [
            .. _queue
                .Select(entry => entry.Waiter)
                .OrderByDescending(waiter => waiter.IsExclusive)
                .ThenByDescending(waiter => waiter.Priority)
                .ThenByDescending(waiter => waiter.WasInterrupted),
        ];

    /// <summary>
    /// Starts from stored leases after the pool has moved to this process. Each lease stays valid for the full timeout, counted from now. Silos with
    /// leased devices count as announced, even before they announce themselves again. Otherwise a trial could lose its surviving workers when the
    /// pool's process dies.
    /// </summary>
    public void Restore(IReadOnlyCollection<Lease> leases)
    {
        foreach (var lease in leases)
        {
            Renew(lease.TrialId);
        }

        foreach (var silo in leases.SelectMany(lease => lease.Devices).GroupBy(device => device.Silo))
        {
            Announce(silo.Key, [.. silo]);
        }
    }

    /// <summary>Records the devices of a silo. Returns true if one of them is new, or has restarted.</summary>
    public bool Announce(string silo, IReadOnlyList<Device> devices)
    {
        var known = _silos.GetValueOrDefault(silo).Devices ?? [];
        _silos[silo] = (devices, time.GetTimestamp());
        return devices.Except(known).Any();
    }

    public void Close(string silo, IReadOnlyList<Device> devices) => _closed[silo] = devices;

    /// <summary>Returns the announced devices, except the free ones of silos that are shutting down.</summary>
    public IEnumerable<Device> FindUsable(DevicePoolState state) =>
        _closed.Count == 0
            ? Devices
            : Devices.Except(DeviceLeases.FindFree(state, _closed.Values.SelectMany(devices => devices)));

    public void Withdraw(string silo)
    {
        _silos.Remove(silo);
        _closed.Remove(silo);
    }

    /// <summary>Adds a trial to the queue, or renews its place there.</summary>
    public void Enqueue(WaitingTrial waiter)
    {
        var now = time.GetTimestamp();
        var place = _queue.FindIndex(entry => entry.Waiter.TrialId == waiter.TrialId);
        if (place < 0)
        {
            _queue.Add((waiter, now, now));
        }
        else
        {
            _queue[place] = (waiter, now, _queue[place].Since);
        }
    }

    /// <summary>Returns the time since the first request of a trial in the queue.</summary>
    public TimeSpan WaitOf(string trialId) =>
        time.GetElapsedTime(_queue.Single(entry => entry.Waiter.TrialId == trialId).Since);

    /// <summary>Records that a trial holds a lease, and removes it from the queue.</summary>
    public void Renew(string trialId)
    {
        Dequeue(trialId);
        _renewed[trialId] = time.GetTimestamp();
    }

    public void Dequeue(string trialId) => _queue.RemoveAll(entry => entry.Waiter.TrialId == trialId);

    public void RemoveLease(string trialId) => _renewed.Remove(trialId);

    /// <summary>Returns whether the holder of a lease has missed a renewal. Holders renew at least once a second.</summary>
    public bool IsLate(Lease lease) =>
        _renewed.TryGetValue(lease.TrialId, out var lastSeen) && time.GetElapsedTime(lastSeen) > timeout / 5;

    /// <summary>Returns whether the holder of a lease has failed to renew it in time.</summary>
    public bool IsOverdue(Lease lease) => !_renewed.TryGetValue(lease.TrialId, out var lastSeen) || IsSilent(lastSeen);

    /// <summary>Removes silos and waiting trials that haven't contacted the pool in time. Returns the names of the removed silos.</summary>
    public IReadOnlyList<string> RemoveSilent()
    {
        _queue.RemoveAll(entry => IsSilent(entry.LastSeen));
        List<string> silent = [.. _silos.Where(entry => IsSilent(entry.Value.LastSeen)).Select(entry => entry.Key)];
        silent.ForEach(Withdraw);
        return silent;
    }

    private bool IsSilent(long lastSeen) => time.GetElapsedTime(lastSeen) > timeout;
}
