using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>Background service that sends the list of this silo's devices to the device pool every two seconds, and learns the cordons in return.</summary>
internal sealed class DeviceAnnouncer(
    LocalDevices devices,
    ResultsWatch results,
    CordonedSilos cordoned,
    ServerOptions options,
    IGrainFactory grains,
    TimeProvider time,
    ILogger<DeviceAnnouncer> log
) : BackgroundService
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(2);

    private readonly TaskCompletionSource _announced = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Timestamp of the last announcement that reached the pool. Null if no announcement has reached it yet.</summary>
    public long? LastAnnouncement { get; private set; }

    /// <summary>The cordons of this server and its devices, as the pool has last named them.</summary>
    public IReadOnlyList<Cordon> Cordons { get; private set; } = [];

    /// <summary>Completes when the pool has received this silo's devices for the first time.</summary>
    public Task Announced => _announced.Task;

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using var timer = new PeriodicTimer(_period, time);
        do
        {
            try
            {
                var cordons = await grains
                    .GetGrain<IDevicePoolGrain>(0)
                    .Announce(options.Name, devices.All, results.Hangs)
                    .WaitAsync(_period * 2, time, stoppingToken);
                Cordons = Array.FindAll(cordons, cordon => cordon.Overlaps(options.Name));
                cordoned.Names = cordons.Select(cordon => cordon.Name).ToHashSet();
                LastAnnouncement = time.GetTimestamp();
                _announced.TrySetResult();
            }
            catch (Exception e) when (!stoppingToken.IsCancellationRequested)
            {
                log.LogWarning("Cannot send this silo's devices to the device pool: {Message}", e.Message);
            }
        } while (await timer.WaitForNextTickAsync(stoppingToken));
    }

    public override async Task StopAsync(CancellationToken cancellationToken)
    {
        await base.StopAsync(cancellationToken);
        try
        {
            await grains
                .GetGrain<IDevicePoolGrain>(0)
                .Withdraw(options.Name)
                .WaitAsync(_period, time, cancellationToken);
        }
        catch (Exception e) when (e is not OperationCanceledException || !cancellationToken.IsCancellationRequested)
        {
            log.LogInformation(
                "Cannot notify the device pool that this silo is shutting down ({Message}); the pool will notice that the silo is gone",
                e.Message
            );
        }
    }
}
