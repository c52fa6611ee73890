using Orleans.Runtime.MembershipService.SiloMetadata;

namespace DivCo.Cluster.Storage;

/// <summary>The active silos of the cluster, by name.</summary>
internal sealed class ActiveSilos(IClusterMembershipService membership, ISiloMetadataCache metadata)
{
    /// <summary>Names of the silos with their builds: version and commit. A build is empty until the silo has sent its metadata.</summary>
    public IEnumerable<(string Name, string Build)> Builds =>
        Members.Select(member => (member.Name, ControlPlacement.BuildOf(metadata.GetSiloMetadata(member.SiloAddress))));

    public IEnumerable<string> Names => Members.Select(member => member.Name);

    private IEnumerable<ClusterMember> Members =>
        membership.CurrentSnapshot.Members.Values.Where(member => member.Status == SiloStatus.Active);

    public bool Contains(string silo) => Members.Any(member => member.Name == silo);
}
