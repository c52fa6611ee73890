namespace DivCo.Cluster.Devices;

/// <summary>The fact that a server or a device is out of service, and gets no trials.</summary>
/// <param name="Name">The server's name, or the device's id.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Cordon(string Name, CordonCause Cause, string Reason)
{
    /// <summary>Returns true if the cordon is on this server or device, on one of its devices, or on its server.</summary>
    internal bool Overlaps(string name) =>
        Name == name
        || Name.StartsWith($"{name}/", StringComparison.Ordinal)
        || name.StartsWith($"{Name}/", StringComparison.Ordinal);
}
