using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;

namespace DivCo.Cluster.Server;

/// <summary>A service that sends the limits in the token file to the device pool, so that a change also applies to running sweeps.</summary>
internal sealed class QuotaAnnouncer(
    CurrentTokens tokens,
    ServerOptions options,
    IGrainFactory grains,
    TimeProvider time,
    ILogger<QuotaAnnouncer> log
) : BackgroundService
{
    /// <summary>Sends the limits, and returns them. While the file has errors, the pool keeps the earlier ones.</summary>
    public async Task<IReadOnlyList<Quota>> Announce()
    {
        var file = tokens.Current;
        if (!file.HasErrors)
        {
            await grains.GetGrain<IDevicePoolGrain>(0).AnnounceQuotas(options.Name, [.. file.Quotas]);
        }

        return file.Quotas;
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using var timer = new PeriodicTimer(CurrentTokens.Freshness, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            try
            {
                await Announce().WaitAsync(stoppingToken);
            }
            catch (Exception e) when (!stoppingToken.IsCancellationRequested)
            {
                log.LogDebug(e, "The device pool didn't get the users' limits; retrying");
            }
        }
    }
}
