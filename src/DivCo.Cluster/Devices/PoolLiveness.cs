namespace DivCo.Cluster.Devices;

/// <summary>
/// The times at which silos, lease holders and waiting trials last contacted the pool, measured on this process' monotonic clock. An entry expires if
/// it isn't renewed within <paramref name="timeout"/>. The times are only in memory. The pool stores only the ids of the expected devices.
/// </summary>
internal sealed class PoolLiveness(TimeSpan timeout, TimeProvider time)
{
    private static readonly TimeSpan _expectation = TimeSpan.FromDays(1);

    private readonly Dictionary<string, (IReadOnlyList<Device> Devices, long LastSeen)> _silos = [];
    private readonly Dictionary<string, long> _renewed = [];
    private readonly List<(WaitingTrial Waiter, long LastSeen, long Since)> _queue = [];

    /// <summary>
    /// All devices that were announced within the last day, except those of silos that have shut down. Each device has its silo and the time
    /// of its last announcement.
    /// </summary>
    private readonly Dictionary<string, (string Silo, long LastSeen)> _expected = [];

    /// <summary>Silos whose devices the pool knew before it moved to this process. A silo is removed when it contacts the pool again.</summary>
    private readonly HashSet<string> _awaited = [];

    private long _restored = time.GetTimestamp();

    public IEnumerable<Device> Devices => _silos.Values.SelectMany(silo => silo.Devices);

    /// <summary>
    /// Ids of the expected devices, present or missing, each with its silo. The pool stores this list, so that it still knows which devices are
    /// missing after it crashed together with a silo.
    /// </summary>
    public Dictionary<string, string> Expected =>
        _expected.ToDictionary(device => device.Key, device => device.Value.Silo);

    /// <summary>
    /// Silos that had devices and vanished without shutting down, for example because their machine crashed. After the pool has moved to
    /// another process, silos first get time to announce themselves.
    /// </summary>
    public IReadOnlyList<string> MissingSilos =>
        [
            .. _expected
                .Values.Select(device => device.Silo)
                .Distinct()
                .Where(silo => !_silos.ContainsKey(silo) && (!_awaited.Contains(silo) || IsSilent(_restored))),
        ];

    /// <summary>
    /// Ids of devices that were gone when their silo came back after a crash, for example because a GPU is broken. Devices that were replaced by new
    /// ones don't count.
    /// </summary>
    public IReadOnlyList<string> LostDevices =>
        [
            .. _expected
                .Where(device =>
                    _silos.TryGetValue(device.Value.Silo, out var silo)
                    && !_awaited.Contains(device.Value.Silo)
                    && silo.Devices.All(present => present.Id != device.Key)
                )
                .Select(device => device.Key)
                .Order(StringComparer.Ordinal),
        ];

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
    /// <param name="expected">Ids of the expected devices, each with its silo.</param>
    public void Restore(IReadOnlyCollection<Lease> leases, IReadOnlyDictionary<string, string> expected)
    {
        _restored = time.GetTimestamp();
        foreach (var (id, silo) in expected)
        {
            _expected[id] = (silo, _restored);
            _awaited.Add(silo);
        }

        foreach (var lease in leases)
        {
            Renew(lease.TrialId);
        }

        foreach (var silo in leases.SelectMany(lease => lease.Devices).GroupBy(device => device.Silo))
        {
            _silos[silo.Key] = ([.. silo], time.GetTimestamp());
        }
    }

    public void Announce(string silo, IReadOnlyList<Device> devices)
    {
        var now = time.GetTimestamp();
        _silos[silo] = (devices, now);
        _awaited.Remove(silo);

        // A pod that moves to another node gets other GPUs. Count each new device as the replacement of a missing one. Devices are then only lost if
        // the silo has fewer devices than before.
        var added = devices.Count(device => !_expected.ContainsKey(device.Id));
        if (added > 0)
        {
            foreach (var replaced in LostDevices.Where(id => _expected[id].Silo == silo).Take(added))
            {
                _expected.Remove(replaced);
            }
        }

        foreach (var device in devices)
        {
            _expected[device.Id] = (silo, now);
        }
    }

    /// <summary>Removes a silo that shuts down. Its devices don't count as missing.</summary>
    public void Withdraw(string silo)
    {
        _silos.Remove(silo);
        RemoveExpected(device => device.Silo == silo);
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
        silent.ForEach(silo => _silos.Remove(silo));

        // After a day of silence, a device counts as removed for good.
        RemoveExpected(device => time.GetElapsedTime(device.LastSeen) > _expectation);
        return silent;
    }

    private void RemoveExpected(Predicate<(string Silo, long LastSeen)> isOver)
    {
        foreach (var (id, device) in _expected)
        {
            if (isOver(device))
            {
                _expected.Remove(id);
            }
        }
    }

    private bool IsSilent(long lastSeen) => time.GetElapsedTime(lastSeen) > timeout;
}
