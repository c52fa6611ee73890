namespace DivCo.Cluster.Devices;

/// <summary>The number of devices that a lease can have without delaying another trial. It's never less than the lease's minimum.</summary>
/// <param name="Waiter">A trial that waits for devices of the lease. Null if there is none.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record DeviceOffer(int Devices, string? Waiter = null);
