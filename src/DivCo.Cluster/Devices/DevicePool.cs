using DivCo.Cluster.Options;

namespace DivCo.Cluster.Devices;

/// <summary>The pool's requests and leases in memory. Only a turn runs the <see cref="Scheduler"/>; trials get their answers from its last result.</summary>
internal sealed class DevicePool
{
    /// <summary>Time after which a silo, a lease or a request expires if it isn't repeated. Measured on this process' monotonic clock.</summary>
    public static readonly TimeSpan RenewalTimeout = TimeSpan.FromSeconds(10);

    private static readonly PoolAnswer _undecided = new(null, DeviceWait.Undecided);
    private static readonly PoolAnswer _over = new(null, new("the lease is over"));

    private readonly TimeProvider _time;
    private readonly Dictionary<string, Entry> _trials = [];
    private readonly Dictionary<string, (Quota[] Quotas, long LastSeen)> _quotasByServer = [];
    private List<Assignment> _published = [];
    private DateTimeOffset _lastArrival;
    private bool _hasUnstoredChanges;

    /// <summary>Starts from the stored leases and requests. Each stays valid for the full timeout, counted from now.</summary>
    public DevicePool(DevicePoolState stored, TimeProvider time)
    {
        _time = time;
        State = stored.Copy();
        var now = time.GetTimestamp();
        foreach (var request in stored.Waiting.Concat(stored.Leases.Values.Select(lease => lease.Request)))
        {
            _trials[request.TrialId] = new Entry(request) { LastSeen = now, WaitsSince = now };
        }
    }

    /// <summary>The stored leases, without the devices that trials have returned since.</summary>
    public DevicePoolState State { get; private set; }

    /// <summary>True if a request or a lease has changed since the last turn.</summary>
    public bool HasNews { get; private set; }

    /// <inheritdoc cref="IDevicePoolGrain.Request"/>
    public PoolAnswer Request(DeviceRequest request, long token)
    {
        var lease = FindLease(request.TrialId, token);
        if (token != 0 && lease is null)
        {
            return _over;
        }

        var entry = Renew(request);
        if (token == 0 && lease is not null && (!request.IsServedBy(lease) || entry.Answer.PauseReason is not null))
        {
            EndLease(entry);
            return _undecided;
        }

        if (lease is null)
        {
            return entry.IsNew ? _undecided : entry.Answer;
        }

        return entry.Answer with
        {
            Lease = lease,
            Wait = null,
        };
    }

    /// <inheritdoc cref="IDevicePoolGrain.AnnounceQuotas"/>
    public void AnnounceQuotas(string server, Quota[] quotas)
    {
        _quotasByServer[server] = (quotas, _time.GetTimestamp());
        var announced = _quotasByServer
            .Values.Where(one => _time.GetElapsedTime(one.LastSeen) <= RenewalTimeout)
            .SelectMany(one => one.Quotas);
        var current = Quota.Replace(State.Quotas, announced);
        if (!current.SetEquals(State.Quotas))
        {
            State.Quotas = [.. current];
            NoteChange();
        }
    }

    /// <summary>Replaces the cordons of operators. The next turn stores them.</summary>
    public void SetCordons(List<Cordon> cordons)
    {
        State.Cordons = cordons;
        NoteChange();
    }

    /// <inheritdoc cref="IDevicePoolGrain.Shrink"/>
    public void Shrink(string trialId, long token, IReadOnlyCollection<string> deviceIds)
    {
        switch (FindLease(trialId, token)?.Remove(deviceIds))
        {
            case { Devices: [] }:
                EndLease(_trials[trialId]);
                break;
            case { } rest:
                State.Leases[trialId] = rest;
                NoteChange();
                break;
        }
    }

    /// <inheritdoc cref="IDevicePoolGrain.Release"/>
    public void Release(string trialId, long token, bool keepsPlace)
    {
        if (FindLease(trialId, token) is not null)
        {
            EndLease(_trials[trialId]);
        }

        if (!keepsPlace && !State.Leases.ContainsKey(trialId))
        {
            HasNews |= _trials.Remove(trialId);
        }
    }

    /// <summary>Removes the trials that have stopped asking. Returns those that had a lease.</summary>
    public List<string> RemoveSilent()
    {
        var silent = ListSilent(RenewalTimeout).Select(request => request.TrialId).ToList();
        var holders = silent.FindAll(State.Leases.ContainsKey);
        silent.ForEach(trial => Release(trial, token: 0, keepsPlace: false));
        return holders;
    }

    /// <summary>Returns the sweeps whose trials have missed a renewal of their lease. Trials renew at least once a second.</summary>
    public IEnumerable<string> ListLateSweeps() =>
        ListSilent(RenewalTimeout / 5)
            .Where(request => State.Leases.ContainsKey(request.TrialId))
            .Select(request => request.Sweep)
            .Distinct();

    /// <summary>Returns the time since a trial last began to wait in this pool.</summary>
    public TimeSpan MeasureWait(string trialId) => _time.GetElapsedTime(_trials[trialId].WaitsSince);

    /// <summary>Returns the waiting trials of the last published turn, without those that have left since.</summary>
    public WaitingList ListQueue(int most) =>
        WaitingList.Create(
            _published.Where(trial => _trials.ContainsKey(trial.Request.TrialId)),
            MeasureWait,
            most
        ) with
        {
            Uses = State.Uses,
        };

    /// <summary>Decides a turn. Trials only learn of it from <see cref="Publish"/>, after its leases are stored.</summary>
    public PoolTurn Plan(IReadOnlyCollection<Device> devices)
    {
        HasNews = false;
        var now = _time.GetUtcNow();
        var assignments = Scheduler.Assign(
            devices,
            _trials.Values.Select(entry => entry.Request),
            State.Leases,
            State.Quotas,
            State.Uses,
            now
        );
        var next = State.Follow(assignments, devices, now);
        var hasChanged = next.Leases.Values.Any(lease => lease != State.Leases.GetValueOrDefault(lease.TrialId));
        hasChanged |= !ListCounted(next).SetEquals(ListCounted(State));
        return new(assignments, next, MustBeStored: hasChanged || _hasUnstoredChanges);

        // A restarted pool would go on counting the stored use, although nobody waits any more.
        static HashSet<(string, string)> ListCounted(DevicePoolState state) =>
            [.. state.Uses.Where(use => use.Present > 0).Select(use => (use.Owner, use.Group))];
    }

    /// <summary>Answers from this turn from now on. Returns the trials that should ask again at once.</summary>
    public List<string> Publish(PoolTurn turn)
    {
        State = turn.State.Copy();
        _hasUnstoredChanges = false;
        _published = turn.Assignments;
        List<string> affected = [];
        foreach (var assignment in turn.Assignments)
        {
            var trialId = assignment.Request.TrialId;
            var entry = _trials[trialId];
            var answer = PoolAnswer.Create(assignment, State.Leases.GetValueOrDefault(trialId));
            if (entry.HasAsked && (entry.IsNew || answer.NeedsActionAfter(entry.Answer)))
            {
                affected.Add(trialId);
            }

            entry.Answer = answer;
            entry.IsNew = false;
        }

        return affected;
    }

    private Lease? FindLease(string trialId, long token) =>
        State.Leases.TryGetValue(trialId, out var lease) && (token == 0 || lease.IsHeldBy(token)) ? lease : null;

    private Entry Renew(DeviceRequest request)
    {
        var entry = _trials.GetValueOrDefault(request.TrialId);
        request = request with { ArrivedAt = request.ArrivedAt ?? entry?.Request.ArrivedAt ?? StampArrival() };
        entry ??= _trials[request.TrialId] = new Entry(request) { WaitsSince = _time.GetTimestamp() };
        if (!entry.HasAsked || entry.Request != request)
        {
            entry.Request = request;
            entry.IsNew = true;
            HasNews = true;
        }

        entry.HasAsked = true;
        entry.LastSeen = _time.GetTimestamp();
        return entry;
    }

    /// <summary>Returns a time that no other trial has, so that the order has no ties.</summary>
    private DateTimeOffset StampArrival()
    {
        var now = _time.GetUtcNow();
        _lastArrival = now > _lastArrival ? now : _lastArrival.AddTicks(1);
        return _lastArrival;
    }

    private void EndLease(Entry entry)
    {
        entry.Request = entry.Request with { IsTraining = false, PauseReason = null };
        entry.IsNew = true;
        entry.WaitsSince = _time.GetTimestamp();
        State.Leases.Remove(entry.Request.TrialId);
        NoteChange();
    }

    private void NoteChange()
    {
        _hasUnstoredChanges = true;
        HasNews = true;
    }

    private IEnumerable<DeviceRequest> ListSilent(TimeSpan timeout) =>
        _trials.Values.Where(entry => _time.GetElapsedTime(entry.LastSeen) > timeout).Select(entry => entry.Request);

    private sealed class Entry(DeviceRequest request)
    {
        public DeviceRequest Request { get; set; } = request;

        public PoolAnswer Answer { get; set; } = _undecided;

        public long LastSeen { get; set; }

        public long WaitsSince { get; set; }

        /// <summary>True if the answer is for an earlier request.</summary>
        public bool IsNew { get; set; }

        /// <summary>False for a stored request whose trial hasn't asked yet. It may belong to a deleted sweep, and must stay inactive.</summary>
        public bool HasAsked { get; set; }
    }
}

/// <summary>The decisions of one turn, and the leases that follow from them.</summary>
internal sealed record PoolTurn(List<Assignment> Assignments, DevicePoolState State, bool MustBeStored);
