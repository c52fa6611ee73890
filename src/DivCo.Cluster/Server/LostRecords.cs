using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Supervision;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace DivCo.Cluster.Server;

/// <summary>
/// A service that notices if Redis can't be used, or loses the records (the cluster's stored state) while the server runs. The service logs each
/// change once. If Redis has new or older records, the service restarts this server, because everything in its memory belongs to other ones.
/// </summary>
internal sealed class LostRecords(
    RedisRecords records,
    ServerOptions options,
    TimeProvider time,
    ILogger<LostRecords> log
) : BackgroundService, IHealthCheck
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Returns whether Redis has the records. If they are lost, a silo is unhealthy. A gateway is only degraded: load balancers must
    /// still reach it, so that it can tell users what happened. The answer needs no login, so it contains no addresses or folders.
    /// </summary>
    public Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    )
    {
        const string Lost =
            "the records of this cluster are lost; for details, run 'divco list' or read the log of this server";
        var status = options.Role == ServerRole.Gateway ? HealthStatus.Degraded : HealthStatus.Unhealthy;
        return Task.FromResult(
            records.Loss is null ? HealthCheckResult.Healthy() : new HealthCheckResult(status, Lost)
        );
    }

    public override async Task StartAsync(CancellationToken cancellationToken)
    {
        // A gateway may have started before a silo created the records. It must know them before it serves, or it would miss their loss.
        if (options.Role == ServerRole.Gateway)
        {
            await records.Refresh();
        }

        await base.StartAsync(cancellationToken);
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        // A write may find the loss before this loop does, so the gauge reads the same source as the health check.
        ClusterTelemetry.ObserveRecordsLost(() => records.Loss is not null);

        string? logged = null;
        using var timer = new PeriodicTimer(_period, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            if (await records.Refresh() is { } reason)
            {
                Supervisor.RequestRestart(reason);
            }

            var problem = records.Outage is { } cause ? $"This server {Blocker.ForRedis(cause).Text}" : records.Loss;
            if (problem != logged)
            {
                log.Log(
                    records.Loss is null ? LogLevel.Warning : LogLevel.Error,
                    "{Records}",
                    problem ?? "The records are back; decisions continue"
                );
                logged = problem;
            }
        }
    }
}
