namespace DivCo.Cluster.Storage;

/// <summary>The servers that <see cref="ControlPlacement"/> avoids.</summary>
internal sealed class CordonedSilos(IClusterMembershipService membership)
{
    /// <summary>The names of all that is cordoned, as the device pool has last sent them.</summary>
    public IReadOnlySet<string> Names { get; set; } = new HashSet<string>();

    public bool IsInService(SiloAddress silo) =>
        !membership.CurrentSnapshot.Members.TryGetValue(silo, out var member) || !Names.Contains(member.Name);
}
