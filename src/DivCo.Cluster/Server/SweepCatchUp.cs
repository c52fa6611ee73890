using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Server;

/// <summary>
/// A service that makes each sweep compare its record with its folder, once after this server has started. If Redis has gone back to a time
/// when a sweep had ended, that sweep has no reminder, so nothing else would activate it.
/// </summary>
/// <remarks>It runs after every start, because nobody notices a rollback that happens while all servers are down.</remarks>
internal sealed class SweepCatchUp(
    DeviceAnnouncer announcer,
    IGrainFactory grains,
    TimeProvider time,
    ILogger<SweepCatchUp> log
) : BackgroundService
{
    private const int MaxAttempts = 20;
    private const int Together = 8;
    private static readonly TimeSpan _pause = TimeSpan.FromSeconds(5);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        await announcer.Announced.WaitAsync(stoppingToken);
        IReadOnlyList<string> ids = [];
        var catalog = grains.GetGrain<ISweepCatalogGrain>(0);
        await Retry("the sweeps", async () => ids = await catalog.List("", int.MaxValue), stoppingToken);
        await Parallel.ForEachAsync(
            ids,
            new ParallelOptions { MaxDegreeOfParallelism = Together, CancellationToken = stoppingToken },
            async (id, cancellation) => await Retry(id, grains.GetGrain<ICoordinatorGrain>(id).Refresh, cancellation)
        );
    }

    /// <summary>Retries a call, because other servers may still be restarting. Attempts during an outage of Redis don't count.</summary>
    private async Task Retry(string subject, Func<Task> call, CancellationToken cancellation)
    {
        var attempts = 0;
        while (true)
        {
            try
            {
                await call().WaitAsync(cancellation);
                return;
            }
            catch (Exception e)
            {
                cancellation.ThrowIfCancellationRequested();
                if (RedisOutage.FindCause(e) is null && ++attempts == MaxAttempts)
                {
                    log.LogWarning(
                        "Cannot compare the records of {Subject} with the results: {Message}; to retry, run 'divco list'",
                        subject,
                        e.Message
                    );
                    return;
                }
            }

            await Task.Delay(_pause, time, cancellation);
        }
    }
}
