namespace DivCo.Cluster.Devices;

/// <summary>
/// The stored state of the device pool: its leases. Announcements aren't stored, because silos repeat them.
/// </summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties)]
public sealed record DevicePoolState
{
    /// <summary>Token of the newest lease. Tokens only increase, so the pool recognises a trial that still uses an outdated lease.</summary>
    public long LastToken { get; set; }

    /// <summary>Leases by the id of the trial that holds them.</summary>
    public Dictionary<string, Lease> Leases { get; set; } = [];
}

/// <summary>Gauges for the numbers of devices and waiting trials.</summary>
internal sealed class PoolGauges
{
    private readonly GrainGauge _free = CreateDeviceGauge("free");
    private readonly GrainGauge _quarantined = CreateDeviceGauge("quarantined");
    private readonly GrainGauge _leased = CreateDeviceGauge("leased");
    private readonly GrainGauge _waitingForDevices = CreateWaitingGauge("devices");
    private readonly GrainGauge _heldBack = CreateWaitingGauge("limit");
    private readonly GrainGauge _wanted = new(ClusterTelemetry.WantedDevices);

    public void Set(DevicePoolState state, IReadOnlyCollection<Device> announced, IReadOnlyList<WaitingTrial> waiting)
    {
        var unleased = DeviceLeases.FindFree(state, announced);
        var eligible = DeviceLeases.FindEligible(state, waiting).Count;
        _free.Set(unleased.Count(device => device.QuarantineReason is null));
        _quarantined.Set(unleased.Count(device => device.QuarantineReason is not null));
        _leased.Set(announced.Count - unleased.Count);
        _waitingForDevices.Set(eligible);
        _heldBack.Set(waiting.Count - eligible);

        // Autoscalers read this metric.
        _wanted.Set(DeviceLeases.CountWanted(state, waiting));
    }

    private static GrainGauge CreateDeviceGauge(string state) =>
        new(ClusterTelemetry.Devices, new KeyValuePair<string, object?>(ClusterTelemetry.State, state));

    private static GrainGauge CreateWaitingGauge(string reason) =>
        new(ClusterTelemetry.Waiting, new KeyValuePair<string, object?>(ClusterTelemetry.Reason, reason));
}
