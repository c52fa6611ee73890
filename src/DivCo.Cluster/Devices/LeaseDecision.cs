namespace DivCo.Cluster.Devices;

/// <summary>The pool's answer to a request for devices, with a reason for the user. The lease is null if the trial got no devices.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record LeaseDecision(Lease? Lease, string Reason)
{
    /// <summary>True if a problem prevents the lease, such as a full disk. False if the trial only has to wait for its turn.</summary>
    public bool HasProblem { get; init; }

    /// <summary>True if the cluster would have enough devices, but for the <see cref="DeviceNeeds.UnfitProcesses"/>.</summary>
    public bool HasNoFitServers { get; init; }

    /// <summary>A hardware class with enough devices, if the cluster has too few of the trial's own class. Otherwise null.</summary>
    public string? OtherClass { get; init; }
}
