using Orleans.Core.Internal;
using Orleans.Placement;
using Orleans.Runtime.MembershipService.SiloMetadata;
using Orleans.Runtime.Placement;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Places a grain on a control silo if the cluster has one: a silo without devices, or the leader of a job. The grain then doesn't have
/// to move when a GPU node is drained. Cordoned silos come last.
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
        silo.Services.AddSingleton<CordonedSilos>();
        silo.Services.AddPlacementFilter<ControlPlacement, ControlPlacementDirector>(ServiceLifetime.Singleton);
        silo.AddIncomingGrainCallFilter<ReturnToControl>();
    }

    /// <summary>Returns the silos that have a property, or all given silos if none has it.</summary>
    public static IReadOnlyList<SiloAddress> Prefer(IEnumerable<SiloAddress> silos, Func<SiloAddress, bool> isPreferred)
    {
        List<SiloAddress> all = [.. silos];
        var preferred = all.FindAll(silo => isPreferred(silo));
        return preferred.Count > 0 ? preferred : all;
    }

    /// <summary>Returns whether a silo is a control silo. False until the silo has sent its metadata.</summary>
    public static bool IsControl(SiloMetadata silo) => silo.Metadata.GetValueOrDefault(Role) == "control";

    /// <summary>Returns the version and commit of a silo. Empty until the silo has sent its metadata.</summary>
    public static string BuildOf(SiloMetadata silo) => silo.Metadata.GetValueOrDefault(Build) ?? "";
}

internal sealed class ControlPlacementDirector(
    ISiloMetadataCache metadata,
    ILocalSiloDetails local,
    CordonedSilos cordoned,
    ClusteringOptions options
) : IPlacementFilterDirector
{
    public IEnumerable<SiloAddress> Filter(
        PlacementFilterStrategy filterStrategy,
        PlacementTarget target,
        IEnumerable<SiloAddress> silos
    ) =>
        options.NeedsControl
            ? silos.Where(IsControl)
            : ControlPlacement.Prefer(ControlPlacement.Prefer(silos, cordoned.IsInService), IsControl);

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
    CordonedSilos cordoned,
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
                member.Status == SiloStatus.Active
                && IsControl(member.SiloAddress)
                && cordoned.IsInService(member.SiloAddress)
            )
        )
        {
            // Unlike IGrainContext.Migrate, this does nothing if placement doesn't know the control silo yet.
            await context.TargetContext.GetComponent<IGrainManagementExtension>()!.MigrateOnIdle();
        }
    }

    private bool IsControl(SiloAddress silo) => ControlPlacement.IsControl(metadata.GetSiloMetadata(silo));
}
