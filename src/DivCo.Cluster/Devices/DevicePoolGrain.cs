using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Devices;

/// <summary>
/// The grain of the device pool. It collects announcements and requests. About once a second, it takes a turn: it lets <see cref="DeviceLeases"/>
/// decide which trials get devices, stores the decisions, and notifies the trials.
/// </summary>
[KeepAlive, ControlPlacement]
internal sealed class DevicePoolGrain(
    [PersistentState("device-pool")] IPersistentState<DevicePoolState> state,
    ActiveSilos silos,
    TimeProvider time,
    ILogger<DevicePoolGrain> log
) : Grain, IDevicePoolGrain
{
    /// <summary>
    /// Time after which a silo, a lease or a place in the queue expires if it isn't renewed. Measured on this process' monotonic clock.
    /// </summary>
    public static readonly TimeSpan RenewalTimeout = TimeSpan.FromSeconds(10);

    private static readonly TimeSpan _period = TimeSpan.FromSeconds(1);

    private readonly PoolLiveness _liveness = new(RenewalTimeout, time);
    private readonly PoolGauges _gauges = new();

    /// <summary>Trials that returned their devices since the last turn.</summary>
    private readonly HashSet<string> _returned = [];

    /// <summary>Trials that have renewed their lease with this activation. A stored lease may belong to a trial that must stay inactive.</summary>
    private readonly HashSet<string> _active = [];

    private IGrainTimer? _timer;
    private Obstacle? _obstacle;

    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _liveness.Restore(state.State.Leases.Values);
        _timer = this.RegisterGrainTimer(RunTurn, new GrainTimerCreationOptions(_period, _period) { KeepAlive = true });
        return Task.CompletedTask;
    }

    public override Task OnDeactivateAsync(DeactivationReason reason, CancellationToken cancellationToken)
    {
        _gauges.Set(new DevicePoolState(), [], []); // from now on, another silo reports the numbers
        return Task.CompletedTask;
    }

    public Task Announce(string silo, IReadOnlyList<Device> devices)
    {
        if (!_liveness.Announce(silo, devices))
        {
            return Task.CompletedTask;
        }

        // Trials that have lost a device would notice its return only at their next poll.
        _timer!.Change(TimeSpan.Zero, _period);
        var affected = state.State.Leases.Values.Where(lease =>
            lease.IsShort || lease.Devices.Any(device => device.Silo == silo)
        );
        foreach (var lease in affected.Where(lease => _active.Contains(lease.TrialId)))
        {
            GrainFactory.GetGrain<ILeaseHolder>(lease.TrialId).Notify().Ignore();
        }

        return Task.CompletedTask;
    }

    public Task Close(string silo, IReadOnlyList<Device> devices)
    {
        _liveness.Close(silo, devices);
        return Task.CompletedTask;
    }

    public Task Withdraw(string silo)
    {
        _liveness.Withdraw(silo);
        return Task.CompletedTask;
    }

    public Task<LeaseDecision> Acquire(WaitingTrial waiter)
    {
        var trialId = waiter.TrialId;
        if (FindLease(trialId) is { } held)
        {
            if (waiter.IsServedBy(held))
            {
                _liveness.Renew(trialId);
                return Task.FromResult(new LeaseDecision(held, "leased"));
            }

            // After the lease began, the sweep was extended with another number of workers, or the trial found a checkpoint of another class.
            _returned.Add(trialId);
        }

        _liveness.Enqueue(waiter);
        _timer!.Change(TimeSpan.Zero, _period);
        return Task.FromResult(
            _obstacle is { } obstacle
                ? new LeaseDecision(null, $"waiting for the device pool, which {obstacle.Text}") { HasProblem = true }
                : DeviceLeases.ExplainWait(state.State, GetAnnouncedDevices(), _liveness.Waiting, waiter)
        );
    }

    public Task Release(string trialId, long token)
    {
        _liveness.Dequeue(trialId);
        if (FindLease(trialId) is { } held && (token == 0 || held.IsHeldBy(token)))
        {
            _returned.Add(trialId);
            _timer!.Change(TimeSpan.Zero, _period);
        }

        return Task.CompletedTask;
    }

    public async Task<LeaseExtension> Extend(string trialId, long token, int max, bool exclusive, DeviceNeeds needs)
    {
        if (FindLease(trialId)?.IsHeldBy(token) != true)
        {
            return new LeaseExtension(null, [], false, "the lease is over");
        }

        _liveness.Renew(trialId);
        _active.Add(trialId);
        var decision = LeaseGrowth.Decide(
            state.State,
            GetAnnouncedDevices(),
            DeviceLeases.FindEligible(state.State, _liveness.Waiting),
            trialId,
            token,
            max,
            exclusive,
            needs
        );
        if (decision.Lease is { } lease && lease != state.State.Leases[trialId])
        {
            await state.Write(DeviceLeases.Grant(state.State, lease), DeactivateOnIdle);
            log.LogInformation("{Trial}: {Reason}", trialId, decision.Reason);
        }

        return decision;
    }

    public async Task Shrink(string trialId, long token, IReadOnlyList<string> deviceIds)
    {
        var next = DeviceLeases.Shrink(state.State, trialId, token, deviceIds);
        if (!ReferenceEquals(next, state.State))
        {
            await state.Write(next, DeactivateOnIdle);
            log.LogInformation("{Trial} returned {Devices}", trialId, string.Join(", ", deviceIds));
        }
    }

    public Task<IReadOnlyList<DeviceUse>> List() => Task.FromResult(DeviceUse.List(state.State, GetAnnouncedDevices()));

    public Task<IReadOnlyList<ServerUse>> Servers() =>
        Task.FromResult(ServerUse.List(state.State, GetAnnouncedDevices(), silos.Builds));

    public Task<string> Version() => Task.FromResult(Product.Version);

    /// <summary>Returns the devices of living silos. The membership table reports a killed silo long before its announcement expires.</summary>
    /// <param name="pool">The leases that keep the devices of closed silos in the list. Null for the stored ones.</param>
    private List<Device> GetAnnouncedDevices(DevicePoolState? pool = null) =>
        [.. _liveness.FindUsable(pool ?? state.State).Where(device => silos.Contains(device.Silo))];

    /// <summary>Returns the lease of a trial. Null if the trial has no lease, or has returned its lease since the last turn.</summary>
    private Lease? FindLease(string trialId) =>
        _returned.Contains(trialId) ? null : state.State.Leases.GetValueOrDefault(trialId);

    /// <summary>
    /// Ends returned and expired leases, and gives free devices to waiting trials. All changes since the last turn are stored in one write.
    /// </summary>
    private async Task RunTurn(CancellationToken cancellationToken)
    {
        foreach (var silo in _liveness.RemoveSilent())
        {
            log.LogWarning(
                "Silo {Silo} has not reported for {Patience} s: its devices are no longer leased to trials",
                silo,
                RenewalTimeout.TotalSeconds
            );
        }

        // After a crash, grains are inactive until somebody calls them, and their leases could expire first.
        // Call the sweep and not the trial, because the trials of a deleted sweep must stay inactive.
        var late = state.State.Leases.Values.Where(_liveness.IsLate);
        foreach (var sweep in late.Select(lease => WaitingTrial.SweepOf(lease.TrialId)).Distinct())
        {
            GrainFactory.GetGrain<ISweepOfLease>(sweep).Activate().Ignore();
        }

        var over = state
            .State.Leases.Values.Where(lease => _returned.Contains(lease.TrialId) || _liveness.IsOverdue(lease))
            .ToList();
        var next = over.Aggregate(state.State, (pool, lease) => DeviceLeases.Release(pool, lease.TrialId, lease.Token));
        (next, var granted) = DeviceLeases.GrantWaiting(next, GetAnnouncedDevices(next), _liveness.Waiting);
        if (!ReferenceEquals(next, state.State))
        {
            try
            {
                await state.Write(next, DeactivateOnIdle);
                _obstacle = null;
            }
            catch (Exception e) when (Obstacle.FromException(e) is { } obstacle)
            {
                if (_obstacle is null)
                {
                    log.LogWarning("The device pool {Obstacle}", obstacle.Text); // log this once, not at each attempt
                }

                _obstacle = obstacle; // waiting trials report this obstacle, and the next turn retries the write
                UpdateGauges();
                return;
            }
        }

        foreach (var lease in over)
        {
            _liveness.RemoveLease(lease.TrialId);
            _active.Remove(lease.TrialId);
            var change = _returned.Remove(lease.TrialId) ? "ended" : "expired";
            log.LogInformation("The lease of {Trial} has {Change}: its devices are free again", lease.TrialId, change);
        }

        foreach (var lease in granted)
        {
            log.LogInformation("{Trial} leases {Devices}", lease.TrialId, string.Join(", ", lease.ListHeld()));
            ClusterTelemetry.RecordQueueTime(_liveness.WaitOf(lease.TrialId));
            _liveness.Renew(lease.TrialId);
            GrainFactory.GetGrain<ILeaseHolder>(lease.TrialId).Notify().Ignore();
        }

        UpdateGauges();
    }

    private void UpdateGauges() => _gauges.Set(state.State, GetAnnouncedDevices(), _liveness.Waiting);
}
