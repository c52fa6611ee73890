using DivCo.Cluster.Options;
using DivCo.Cluster.Supervision;
using DivCo.Cluster.Trials;
using DivCo.Workers;

namespace DivCo.Cluster.Server;

/// <summary>A service that watches this server's workers for hangs, and tests its GPUs again while they are cordoned.</summary>
internal sealed class DeviceWatch(
    LocalDevices devices,
    ResultsWatch results,
    ServerOptions options,
    ServerRestart restart,
    IHostApplicationLifetime lifetime,
    TimeProvider time
) : BackgroundService
{
    private static readonly TimeSpan _watchPeriod = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan _reviewPeriod = TimeSpan.FromSeconds(2);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        // Each GPU has its own thread, because any call to the driver may block for ever.
        foreach (var device in devices.Members.Where(member => member.Gpu is not null))
        {
            new Thread(() => Review(device)) { Name = "GPU review", IsBackground = true }.Start();
        }

        using var timer = new PeriodicTimer(_watchPeriod, time);
        var last = time.GetTimestamp();
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            var elapsed = time.GetElapsedTime(last);
            last = time.GetTimestamp();
            foreach (var session in devices.Sessions)
            {
                // A worker that waits for the file system can't stop either, but its device is fine, and a restart wouldn't help.
                var isExcused = session.IsStalled && results.IsLate;
                session.Watch(options.Patience, isExcused ? TimeSpan.Zero : elapsed);
            }

            foreach (var device in devices.Members.Where(member => member.Gpu is null))
            {
                device.RestartIfRetired(TestInChild);
            }
        }
    }

    private void Review(LocalDevice device)
    {
        try
        {
            while (!lifetime.ApplicationStopping.WaitHandle.WaitOne(_reviewPeriod))
            {
                if (device.Review(TestInChild) is { } reason)
                {
                    restart.Request(reason);
                }
            }
        }
        catch (Exception) when (lifetime.ApplicationStopping.IsCancellationRequested)
        {
            // The shutdown has interrupted a test, which says nothing about the GPU.
        }
    }

    private string? TestInChild(Gpu gpu) =>
        options.WithoutLibtorch is null
            ? GpuTest.RunAsync(gpu, options.Patience, lifetime.ApplicationStopping).GetAwaiter().GetResult()?.Message
            : GpuTest.RunInPython(gpu, options.Patience, lifetime.ApplicationStopping)?.Message;
}
