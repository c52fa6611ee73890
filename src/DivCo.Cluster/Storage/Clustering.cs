using System.Net;
using DivCo.Board;
using DivCo.Formats;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Orleans.Configuration;

namespace DivCo.Cluster.Storage;

/// <summary>Orleans configuration shared by silos and clients: identity, endpoints, failure detection and limits.</summary>
internal static class Clustering
{
    public static ISiloBuilder AddClustering(this ISiloBuilder silo, ClusteringOptions options)
    {
        silo.Configure<ClusterOptions>(cluster =>
        {
            cluster.ClusterId = options.ClusterId;
            cluster.ServiceId = options.ClusterId;
        });
        silo.Services.AddSingleton(options).AddSingleton<ILifecycleParticipant<ISiloLifecycle>, VersionCheck>();
        silo.Services.Replace(ServiceDescriptor.Singleton<IFatalErrorHandler, RestartAfterRemoval>());
        silo.Configure<SiloOptions>(identity => identity.SiloName = options.SiloName);
        silo.Configure<EndpointOptions>(endpoints =>
        {
            endpoints.AdvertisedIPAddress = options.Advertise;
            endpoints.SiloPort = options.SiloPort;
            endpoints.GatewayPort = options.GatewayPort;
            endpoints.SiloListeningEndpoint = new IPEndPoint(options.Listen, options.SiloPort);
            endpoints.GatewayListeningEndpoint = new IPEndPoint(options.Listen, options.GatewayPort);
        });
        silo.Configure<ClusterMembershipOptions>(DetectFailuresInSeconds);
        silo.Configure<SiloMessagingOptions>(messaging =>
        {
            messaging.ResponseTimeout = TimeSpan.FromSeconds(15);
            messaging.SystemResponseTimeout = TimeSpan.FromSeconds(15);
            messaging.MaxMessageBodySize = SweepLimits.MaxBytes;
        });
        silo.Configure<ReminderOptions>(reminders =>
        {
            // Reminders restart coordinators after a crash. The period is short, because users are waiting for their sweeps.
            reminders.MinimumReminderPeriod = TimeSpan.FromSeconds(1);
            reminders.RefreshReminderListPeriod = TimeSpan.FromSeconds(30);
        });
        // Idle trials and sweeps are removed from memory but stay in the store. Grains that must stay in memory are marked [KeepAlive].
        silo.Configure<GrainCollectionOptions>(collection =>
        {
            collection.CollectionAge = TimeSpan.FromMinutes(10);
            collection.ActivationTimeout = TimeSpan.FromMinutes(30); // a sweep with an old record first reads its results folder
        });
        // The default of a million entries takes 19 MB from the start, and remembers the grains of all ended trials.
        silo.Configure<GrainDirectoryOptions>(directory => directory.CacheSize = 1 << 14);
        ControlPlacement.AddTo(silo, options.IsControl);
        silo.AddActivityPropagation();
        silo.Services.AddLogging(QuietOrleans);
        return silo;
    }

    /// <summary>
    /// Makes a host a client of the cluster. The client connects to any silo. If that silo disappears, the client connects to another one.
    /// </summary>
    public static IClientBuilder AddClustering(this IClientBuilder client, string clusterId)
    {
        client.Configure<ClusterOptions>(cluster =>
        {
            cluster.ClusterId = clusterId;
            cluster.ServiceId = clusterId;
        });
        client.Configure<ClientMessagingOptions>(messaging =>
        {
            messaging.ResponseTimeout = TimeSpan.FromSeconds(15);
            messaging.MaxMessageBodySize = SweepLimits.MaxBytes;
        });
        client.Configure<GatewayOptions>(gateways => gateways.GatewayListRefreshPeriod = TimeSpan.FromSeconds(2));
        client.UseConnectionRetryFilter<ConnectionRetry>();
        client.AddActivityPropagation();
        client.Services.AddLogging(QuietOrleans);
        return client;
    }

    /// <summary>
    /// Configures Orleans to detect hung silos within about 5 s, by pings that they don't answer. Killed silos are detected earlier, by their
    /// released locks.
    /// </summary>
    private static void DetectFailuresInSeconds(ClusterMembershipOptions membership)
    {
        membership.ProbeTimeout = TimeSpan.FromSeconds(1);
        membership.NumMissedProbesLimit = 3;
        // Any message received within MaxProbeTimeout * NumMissedProbesLimit counts as a sign of life. With Orleans' default, a hung silo would
        // count as alive for 12 s.
        membership.MaxProbeTimeout = TimeSpan.FromSeconds(1.5);
        membership.TableRefreshTimeout = TimeSpan.FromSeconds(10);
        membership.IAmAliveTablePublishTimeout = TimeSpan.FromSeconds(10);
        membership.MaxJoinAttemptTime = TimeSpan.FromMinutes(1);
        membership.EvictWhenMaxJoinAttemptTimeExceeded = false; // with true, Orleans would stop silos that start slowly on a busy machine
        membership.DefunctSiloCleanupPeriod = TimeSpan.FromMinutes(10);
        membership.DefunctSiloExpiration = TimeSpan.FromDays(1);
    }

    /// <summary>
    /// Silences Orleans' warnings about events that are normal here. A training step keeps all cores busy, which the watchdog and the
    /// scheduler report as starvation. A restarted silo gets a new address, so messages to its old address fail.
    /// </summary>
    private static void QuietOrleans(ILoggingBuilder logging) =>
        logging
            .AddDefaultLevel("Orleans", LogLevel.Warning)
            .AddDefaultLevel("Orleans.Messaging", LogLevel.Critical) // failed calls to other silos: the callers get an exception
            .AddDefaultLevel("Orleans.Runtime.Messaging", LogLevel.Error)
            .AddDefaultLevel("Orleans.Runtime.MembershipService.MembershipTableManager", LogLevel.Error)
            .AddDefaultLevel("Orleans.Runtime.MembershipService.LocalSiloHealthMonitor", LogLevel.Error)
            .AddDefaultLevel("Orleans.Runtime.Scheduler", LogLevel.Error)
            .AddDefaultLevel("Orleans.Runtime.Silo", LogLevel.Error)
            .AddDefaultLevel("Orleans.Runtime.Watchdog", LogLevel.Error)
            .AddDefaultLevel("Orleans.Hosting.ReminderOptionsValidator", LogLevel.Error);
}

/// <summary>Retry policy of a gateway that starts before its silos: logs each failed attempt and keeps trying.</summary>
internal sealed class ConnectionRetry(TimeProvider time, ILogger<ConnectionRetry> log) : IClientConnectionRetryFilter
{
    private static readonly TimeSpan _pause = TimeSpan.FromSeconds(1);

    public async Task<bool> ShouldRetryConnectionAttempt(Exception exception, CancellationToken cancellationToken)
    {
        log.LogWarning("Cannot connect to any silo yet, retrying: {Message}", exception.Message);
        await Task.Delay(_pause, time, cancellationToken);
        return true;
    }
}
