namespace DivCo.Cluster.Devices;

/// <summary>The pool's answer to a trial that renews its lease.</summary>
/// <param name="Lease">The current lease, with each device as its silo last announced it. Null if the lease is over.</param>
/// <param name="Lost">Ids of leased devices that are no longer announced.</param>
/// <param name="Yield">True if the trial must return its remaining devices. They are too few for this trial, but another trial can use them.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record LeaseExtension(Lease? Lease, IReadOnlyList<string> Lost, bool Yield, string Reason)
{
    /// <summary>A trial that must run alone on a server of this lease. The holder saves a checkpoint and returns its devices. Usually null.</summary>
    public string? MakeRoomFor { get; init; }

    /// <summary>Null if the lease is over, too short, or becomes exclusive.</summary>
    public DeviceOffer? Offer { get; init; }
}
