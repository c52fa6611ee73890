using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Providers;
using Orleans.Storage;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Startup check that keeps silos of different product versions out of one cluster, because their internal protocol differs. Every silo writes its
/// version to a shared record before it becomes active. If silos of two versions start at the same time, the record's ETag decides which silo was
/// first.
/// </summary>
internal sealed class VersionCheck(
    [FromKeyedServices(ProviderConstants.DEFAULT_STORAGE_PROVIDER_NAME)] IGrainStorage storage,
    IMembershipTable members,
    ILocalSiloDetails local,
    ClusteringOptions options,
    IOptions<ClusterMembershipOptions> membership,
    TimeProvider time
) : ILifecycleParticipant<ISiloLifecycle>
{
    private const string StateName = "version";

    // At this stage, grain storage works, and this silo is already in the membership table, where other starting silos see it.
    private const int Stage = ServiceLifecycleStage.ApplicationServices + 1;

    public void Participate(ISiloLifecycle lifecycle) => lifecycle.Subscribe(nameof(VersionCheck), Stage, Check);

    /// <summary>Returns the reason why a silo must not join the cluster. Null if the silo can join.</summary>
    /// <param name="recorded">The version that the cluster's silos last ran. Null if the cluster is new.</param>
    /// <param name="liveSilos">Names of the other live silos.</param>
    public static string? FindRefusal(string cluster, string own, string? recorded, IReadOnlyList<string> liveSilos) =>
        recorded is null || recorded == own || liveSilos.Count == 0
            ? null
            : $"this server has version {own}, but the cluster {cluster} runs version {recorded} ({string.Join(", ", liveSilos)}); install {recorded} here, or stop those servers first "
                + "(a killed server counts as running for another half a minute)";

    private async Task Check(CancellationToken cancellation)
    {
        var cluster = GrainId.Create("cluster", options.ClusterId);
        while (true)
        {
            cancellation.ThrowIfCancellationRequested();
            var record = new GrainState<ClusterVersion>(new ClusterVersion());
            await storage.ReadStateAsync(StateName, cluster, record);
            if (
                FindRefusal(
                    options.ClusterId,
                    options.Version,
                    record.RecordExists ? record.State?.Version : null,
                    await GetLiveSilos(cancellation)
                ) is
                { } refusal
            )
            {
                throw new ClusterRefusalException(refusal);
            }

            record.State = new ClusterVersion { Version = options.Version };
            try
            {
                await storage.WriteStateAsync(StateName, cluster, record);
                return;
            }
            catch (InconsistentStateException)
            {
                // Another silo is starting too. Check again with the version that the other silo wrote.
            }
        }
    }

    /// <summary>
    /// Returns the other silos with a recent heartbeat. A killed silo sends no
    /// heartbeats, but stays in the membership table until another silo notices.
    /// </summary>
    private async Task<IReadOnlyList<string>> GetLiveSilos(CancellationToken cancellation)
    {
        var silent = time.GetUtcNow().UtcDateTime - (3 * membership.Value.IAmAliveTablePublishTimeout);
        return
        [
            .. (await members.ReadAllAsync(cancellation))
                .Members.Select(row => row.Item1)
                .Where(member => member.SiloName != local.Name && member.Status != SiloStatus.Dead)
                .Where(member => member.IAmAliveTime > silent || member.StartTime > silent)
                .Select(member => member.SiloName)
                .Order(StringComparer.Ordinal),
        ];
    }
}

/// <summary>The stored record of the version that a cluster's silos run.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties)]
internal sealed record ClusterVersion
{
    public string Version { get; set; } = "";
}
