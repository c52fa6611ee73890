using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace DivCo.Cluster.Server;

/// <summary>Healthy while the silo is an active member, reports to the device pool, and isn't shutting down.</summary>
internal sealed class SiloHealth(
    ISiloStatusOracle members,
    DeviceAnnouncer announcer,
    IHostApplicationLifetime lifetime,
    TimeProvider time
) : IHealthCheck
{
    public Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    )
    {
        var timeout = DevicePool.RenewalTimeout;
        var problem = members.CurrentStatus switch
        {
            _ when lifetime.ApplicationStopping.IsCancellationRequested => "this silo is shutting down",
            not SiloStatus.Active and var status =>
                $"this silo isn't an active member of the cluster; its status is {status}",
            _ when announcer.LastAnnouncement is { } lastSeen && time.GetElapsedTime(lastSeen) < timeout => null,
            _ => $"this silo hasn't reached the cluster's device pool for {timeout.TotalSeconds} s",
        };
        return Task.FromResult(problem is null ? HealthCheckResult.Healthy() : HealthCheckResult.Unhealthy(problem));
    }
}

/// <summary>
/// Degraded while the server or one of its devices is cordoned. That answer still counts as ready, so a cordon never blocks an upgrade, the drain
/// of a node, or the API that lifts it. Only a hanging folder makes a server without the API unhealthy. The answer needs no login, so it has no reasons.
/// </summary>
internal sealed class CordonHealth(DeviceAnnouncer announcer, ResultsWatch results, ServerOptions options)
    : IHealthCheck
{
    public const string Name = "cordon";

    public Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    )
    {
        if (results.Hangs)
        {
            var status = options.Role == ServerRole.Silo ? HealthStatus.Unhealthy : HealthStatus.Degraded;
            return Task.FromResult(
                new HealthCheckResult(status, "this server is cordoned while its results folder hangs")
            );
        }

        var names = string.Join(", ", announcer.Cordons.Select(cordon => cordon.Name).Distinct());
        return Task.FromResult(
            names == ""
                ? HealthCheckResult.Healthy()
                : HealthCheckResult.Degraded($"cordoned: {names}; divco devices shows why")
        );
    }
}

/// <summary>Healthy while the gateway reaches a cluster of its own version and isn't shutting down.</summary>
/// <param name="records">The cluster's records in Redis. Null if the records are in a folder.</param>
internal sealed class GatewayHealth(
    IGrainFactory grains,
    IHostApplicationLifetime lifetime,
    RedisRecords? records = null
) : IHealthCheck
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(3);

    public async Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    )
    {
        if (lifetime.ApplicationStopping.IsCancellationRequested)
        {
            return HealthCheckResult.Unhealthy("this gateway is shutting down");
        }

        try
        {
            await CheckVersion(grains, cancellationToken);
            return HealthCheckResult.Healthy();
        }
        catch (ClusterRefusalException e)
        {
            return HealthCheckResult.Unhealthy(e.Message);
        }
        catch (Exception e) when (e is OrleansException or TimeoutException)
        {
            // If the records are lost, silos can't be reached until the records are back. Load balancers must still reach this gateway, so
            // that it can tell users what happened.
            var status = records?.Loss is null ? HealthStatus.Unhealthy : HealthStatus.Degraded;
            return new HealthCheckResult(status, "this gateway can't reach any silo of the cluster");
        }
    }

    /// <summary>Checks that the cluster runs this gateway's version.</summary>
    /// <exception cref="ClusterRefusalException">The cluster's silos run a different version of the product.</exception>
    public static async Task CheckVersion(IGrainFactory grains, CancellationToken cancellation)
    {
        var version = await grains.GetGrain<IDevicePoolGrain>(0).Version().WaitAsync(_timeout, cancellation);
        if (version != Product.Version)
        {
            throw new ClusterRefusalException(
                $"this gateway has version {Product.Version}, but the cluster runs version {version}; install {version} here"
            );
        }
    }
}

/// <summary>Healthy once the server has been ready for the first time. The readiness checks report whether the server can be used now.</summary>
internal sealed class StartupCheck : IHealthCheck
{
    private volatile bool _isUp;

    public bool IsUp => _isUp;

    public void MarkStarted() => _isUp = true;

    public Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    ) =>
        Task.FromResult(
            _isUp ? HealthCheckResult.Healthy() : HealthCheckResult.Unhealthy("this server has not started yet")
        );
}

/// <summary>Publisher of the server's readiness. Sets a metric, and logs each change.</summary>
internal sealed class ReadinessPublisher(
    StartupCheck startup,
    IHostApplicationLifetime lifetime,
    ILogger<ReadinessPublisher> log
) : IHealthCheckPublisher
{
    /// <summary>Interval at which the health checks run. Health requests to the admin port also run the checks.</summary>
    public static readonly TimeSpan Period = TimeSpan.FromSeconds(10);

    private string? _reason;

    public Task PublishAsync(HealthReport report, CancellationToken cancellationToken)
    {
        // Cordons have their own metrics and alerts.
        var others = report.Entries.Where(entry => entry.Key != CordonHealth.Name).ToDictionary();
        var reason = HealthText.FindReason(new HealthReport(others, report.TotalDuration), ServerEndpoints.Ready);
        ClusterTelemetry.SetReady(reason is null);
        if (reason != _reason && startup.IsUp && !lifetime.ApplicationStopping.IsCancellationRequested)
        {
            _reason = reason;
            if (reason is null)
            {
                log.LogInformation("This server is ready again");
            }
            else
            {
                log.LogWarning("This server isn't ready: {Reason}", reason);
            }
        }

        return Task.CompletedTask;
    }
}

/// <summary>Health reports as text, for operators and probes.</summary>
internal static class HealthText
{
    /// <summary>Writes the status as the first word, which some load balancers check, and then the reason.</summary>
    public static Task Write(HttpContext context, HealthReport report)
    {
        context.Response.ContentType = "text/plain";
        var reason = FindReason(report, tag: null);
        return context.Response.WriteAsync(reason is null ? $"{report.Status}" : $"{report.Status}: {reason}");
    }

    /// <summary>Returns why checks fail. Null if all are healthy.</summary>
    /// <param name="tag">Only looks at the checks with this tag. Null for all checks.</param>
    public static string? FindReason(HealthReport report, string? tag)
    {
        var reasons = report
            .Entries.Where(entry => tag is null || entry.Value.Tags.Contains(tag))
            .Where(entry => entry.Value.Status != HealthStatus.Healthy)
            .Select(entry => Describe(entry.Key, entry.Value))
            .ToList();
        return reasons.Count == 0 ? null : string.Join("; ", reasons);
    }

    /// <summary>Describes a failed check. Leaves out messages of unexpected exceptions, because they could contain confidential details.</summary>
    private static string Describe(string check, HealthReportEntry entry) =>
        entry is { Exception: null, Description: { } reason } ? reason : $"the check '{check}' failed; see the log";
}
