namespace DivCo.Cluster.Devices;

/// <summary>
/// The stored state of the device pool: leases and the ids of devices. Announcements aren't stored, because silos repeat them.
/// </summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties)]
public sealed record DevicePoolState
{
    /// <summary>Token of the newest lease. Tokens only increase, so the pool recognises a trial that still uses an outdated lease.</summary>
    public long LastToken { get; set; }

    /// <summary>Leases by the id of the trial that holds them.</summary>
    public Dictionary<string, Lease> Leases { get; set; } = [];

    /// <summary>
    /// Ids of the devices that the pool expects to see, each with the name of its silo. These are all devices whose silos haven't shut down. The pool
    /// stores the ids to detect lost devices even after it crashed together with their silo.
    /// </summary>
    public Dictionary<string, string> Expected { get; set; } = [];
}

/// <summary>
/// A group of devices leased to one trial. A new lease has at least as many devices as the trial needs. It can grow and shrink later.
/// </summary>
/// <param name="Token">
/// Number that increases whenever devices are added to a lease. If two leases contain the same device, the lease with the higher token is valid.
/// </param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Lease(string TrialId, long Token, IReadOnlyList<Device> Devices)
{
    /// <summary>The lease's first token. Leases that began earlier are served first.</summary>
    public long First { get; init; } = Token;

    /// <summary>The smallest number of devices that the trial can train on.</summary>
    public int Min { get; init; } = Devices.Count;

    /// <summary>True if no other trial gets devices on the servers of this lease.</summary>
    public bool IsExclusive { get; init; }

    /// <summary>
    /// True if the lease has lost so many devices that the trial can't train. The remaining devices are idle until the lost devices are replaced.
    /// </summary>
    public bool IsShort => Devices.Count < Min;

    /// <summary>Returns true for every token that this lease has had, because the trial might not know the newest token yet.</summary>
    public bool IsHeldBy(long token) => token >= First && token <= Token;
}

/// <summary>The pool's answer to a request for devices, with a reason for the user. The lease is null if the trial got no devices.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record LeaseDecision(Lease? Lease, string Reason)
{
    /// <summary>True if a problem prevents the lease, such as a full disk. False if the trial only has to wait for its turn.</summary>
    public bool HasProblem { get; init; }

    /// <summary>A hardware class with enough devices, if the cluster has too few of the trial's own class. Otherwise null.</summary>
    public string? OtherClass { get; init; }
}

/// <summary>The pool's answer to a trial that renews its lease.</summary>
/// <param name="Lease">The current lease, with each device as its silo last announced it. Null if the lease is over.</param>
/// <param name="Lost">Ids of leased devices that are no longer announced.</param>
/// <param name="Yield">True if the trial must return its remaining devices. They are too few for this trial, but another trial can use them.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record LeaseExtension(Lease? Lease, IReadOnlyList<string> Lost, bool Yield, string Reason)
{
    /// <summary>A trial that must run alone on a server of this lease. The holder saves a checkpoint and returns its devices. Usually null.</summary>
    public string? MakeRoomFor { get; init; }
}

/// <summary>Gauges for the numbers of devices, missing servers and waiting trials.</summary>
internal sealed class PoolGauges
{
    private readonly GrainGauge _free = CreateDeviceGauge("free");
    private readonly GrainGauge _leased = CreateDeviceGauge("leased");
    private readonly GrainGauge _lost = CreateDeviceGauge("lost");
    private readonly GrainGauge _missing = new(ClusterTelemetry.MissingServers);
    private readonly GrainGauge _waitingForDevices = CreateWaitingGauge("devices");
    private readonly GrainGauge _heldBack = CreateWaitingGauge("limit");
    private readonly GrainGauge _wanted = new(ClusterTelemetry.WantedDevices);

    public void SetQueue(DevicePoolState state, IReadOnlyList<WaitingTrial> waiting)
    {
        var eligible = DeviceLeases.FindEligible(state, waiting).Count;
        _waitingForDevices.Set(eligible);
        _heldBack.Set(waiting.Count - eligible);

        // Autoscalers read this metric.
        _wanted.Set(DeviceLeases.CountWanted(state, waiting));
    }

    /// <param name="lost">Number of devices that were gone when their server came back after a crash.</param>
    /// <param name="missing">Number of servers that vanished without shutting down.</param>
    public void SetDevices(IReadOnlyCollection<Device> announced, DevicePoolState state, int lost, int missing)
    {
        var leased = state.Leases.Values.SelectMany(lease => lease.Devices).Select(device => device.Id).ToHashSet();
        var used = announced.Count(device => leased.Contains(device.Id));
        _leased.Set(used);
        _free.Set(announced.Count - used);
        _lost.Set(lost);
        _missing.Set(missing);
    }

    /// <summary>Sets all gauges to 0 when the pool moves to another silo. From then on, that silo reports the numbers.</summary>
    public void Clear()
    {
        GrainGauge[] all = [_free, _leased, _lost, _missing, _waitingForDevices, _heldBack, _wanted];
        foreach (var gauge in all)
        {
            gauge.Set(0);
        }
    }

    private static GrainGauge CreateDeviceGauge(string state) =>
        new(ClusterTelemetry.Devices, new KeyValuePair<string, object?>(ClusterTelemetry.State, state));

    private static GrainGauge CreateWaitingGauge(string reason) =>
        new(ClusterTelemetry.Waiting, new KeyValuePair<string, object?>(ClusterTelemetry.Reason, reason));
}
