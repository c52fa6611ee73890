using Orleans.Runtime.Placement;

namespace DivCo.Cluster.Devices;

internal sealed class DevicePlacementDirector(IClusterMembershipService membership) : IPlacementDirector
{
    public Task<SiloAddress> OnAddActivation(
        PlacementStrategy strategy,
        PlacementTarget target,
        IPlacementContext context
    )
    {
        var device = target.GrainIdentity.Key.ToString()!;
        var slash = device.LastIndexOf('/');
        if (slash <= 0)
        {
            throw new OrleansException($"'{device}' is not a device id; expected one such as 'silo-a/cpu0'.");
        }

        var name = device[..slash];
        var silo = membership
            .CurrentSnapshot.Members.Values.Where(member => member.Status == SiloStatus.Active && member.Name == name)
            .MaxBy(member => member.SiloAddress.Generation);
        return silo is null
            ? throw new OrleansException(
                $"Device '{device}' cannot be reached: silo '{name}' is not an active member of the cluster."
            )
            : Task.FromResult(silo.SiloAddress);
    }
}
