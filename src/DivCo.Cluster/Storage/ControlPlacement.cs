using Orleans.Core.Internal;
using Orleans.Placement;
using Orleans.Runtime.MembershipService.SiloMetadata;
using Orleans.Runtime.Placement;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Places a grain on a control silo if the cluster has one: a silo without devices, or the leader of a job. The grain then doesn't have
/// to move when a GPU node is drained.
/// </summary>
[AttributeUsage(AttributeTargets.Class)]
internal sealed class ControlPlacementAttribute() : PlacementFilterAttribute(new ControlPlacement());

internal sealed class ControlPlacement() : PlacementFilterStrategy(order: 0)
{
    private const string Role = "role",
        Build = "build";

    /// <summary>Publishes this silo's build, and whether it's a control silo, so that other silos can place grains.</summary>
    public static void AddTo(ISiloBuilder silo, bool isControl)
    {
        silo.UseSiloMetadata(
            new Dictionary<string, string> { [Role] = isControl ? "control" : "worker", [Build] = Product.Build }
        );
        silo.Services.AddPlacementFilter<ControlPlacement, ControlPlacementDirector>(ServiceLifetime.Singleton);
        silo.AddIncomingGrainCallFilter<ReturnToControl>();
    }

    /// <summary>Returns the control silos among the given silos, or all given silos if none is a control silo.</summary>
    public static IReadOnlyList<SiloAddress> Prefer(IEnumerable<SiloAddress> silos, Func<SiloAddress, bool> isControl)
    {
        List<SiloAddress> all = [.. silos];
        var control = all.FindAll(silo => isControl(silo));
        return control.Count > 0 ? control : all;
    }

    /// <summary>Returns whether a silo is a control silo. False until the silo has sent its metadata.</summary>
    public static bool IsControl(SiloMetadata silo) => silo.Metadata.GetValueOrDefault(Role) == "control";

    /// <summary>Returns the version and commit of a silo. Empty until the silo has sent its metadata.</summary>
    public static string BuildOf(SiloMetadata silo) => silo.Metadata.GetValueOrDefault(Build) ?? "";
}

internal sealed class ControlPlacementDirector(
    ISiloMetadataCache metadata,
    ILocalSiloDetails local,
    ClusteringOptions options
) : IPlacementFilterDirector
{
    public IEnumerable<SiloAddress> Filter(
        PlacementFilterStrategy filterStrategy,
        PlacementTarget target,
        IEnumerable<SiloAddress> silos
    ) => options.NeedsControl ? silos.Where(IsControl) : ControlPlacement.Prefer(silos, IsControl);

    private bool IsControl(SiloAddress silo) =>
        silo.Equals(local.SiloAddress) ? options.IsControl : ControlPlacement.IsControl(metadata.GetSiloMetadata(silo));
}

/// <summary>
/// A filter that moves a grain from a silo with devices to a control silo after a call. Grains can start on silos with devices if no control
/// silo is up, for example while all control silos restart.
/// </summary>
internal sealed class ReturnToControl(
    ISiloMetadataCache metadata,
    IClusterMembershipService membership,
    ILocalSiloDetails local
) : IIncomingGrainCallFilter
{
    public async Task Invoke(IIncomingGrainCallContext context)
    {
        await context.Invoke();
        if (
            context.Grain is Grain grain
            && Attribute.IsDefined(grain.GetType(), typeof(ControlPlacementAttribute))
            && !IsControl(local.SiloAddress)
            && membership.CurrentSnapshot.Members.Values.Any(member =>
                member.Status == SiloStatus.Active && IsControl(member.SiloAddress)
            )
        )
        {
            // Unlike IGrainContext.Migrate, this does nothing if placement doesn't know the control silo yet.
            await context.TargetContext.GetComponent<IGrainManagementExtension>()!.MigrateOnIdle();
        }
    }

    private bool IsControl(SiloAddress silo) => ControlPlacement.IsControl(metadata.GetSiloMetadata(silo));
}
