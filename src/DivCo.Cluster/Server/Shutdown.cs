using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Supervision;
using DivCo.Cluster.Trials;
using DivCo.Platform;

namespace DivCo.Cluster.Server;

/// <summary>
/// A service that hands this silo's trials over to other devices, or saves their states, before the silo shuts down. This must happen before other
/// services stop: the web server waits for open streams, which only the trials can end. Afterwards nothing can be lost any more, so the process ends
/// soon, even if Redis or other servers don't answer.
/// </summary>
/// <param name="members">Null with Redis.</param>
internal sealed class DrainOnShutdown(
    LocalDevices devices,
    ServerOptions options,
    ServerRestart restart,
    ExitDeadline deadline,
    IGrainFactory grains,
    ILogger<DrainOnShutdown> log,
    FolderMembershipTable? members = null
) : IHostedLifecycleService
{
    public Task StartingAsync(CancellationToken cancellationToken)
    {
        Supervisor.SaveStates = () => Drain(TimeSpan.Zero).GetAwaiter().GetResult();
        return Task.CompletedTask;
    }

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async Task StoppingAsync(CancellationToken cancellationToken)
    {
        // A trial that got a device now would lose it at once, and might count that as a crash.
        grains.GetGrain<IDevicePoolGrain>(0).Close(options.Name, devices.All).Ignore();
        await Drain(ServerShutdown.Handover);
        deadline.Begin(ServerShutdown.Leave, restart);

        // Slurm sends its signal to all servers at once. Those that follow this one need its records to leave the cluster.
        // In a restart, they stay.
        using var patience = new CancellationTokenSource(ServerShutdown.Leave / 2);
        while (
            options.IsLeader
            && !restart.IsRequested
            && !patience.IsCancellationRequested
            && await members!.ReadLiveMembers() is { Count: > 1 }
        )
        {
            await Task.Delay(TimeSpan.FromMilliseconds(100), CancellationToken.None);
        }
    }

    private async Task Drain(TimeSpan handover)
    {
        try
        {
            await devices.Drain(handover).WaitAsync(handover + ServerShutdown.Save).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            log.LogWarning(
                "Some trials are still on this silo after {Limit}, because a device or the file system doesn't respond; they will continue with the state from their other devices or from their last checkpoint",
                ServerShutdown.Save
            );
        }
    }
}

/// <summary>
/// A service that stops the server when no trial has leased its devices for a while. An autoscaler that starts silos on demand therefore never has to
/// choose which silo to stop, and can't stop a busy silo by mistake.
/// </summary>
internal sealed class IdleWatch(
    ServerOptions options,
    IGrainFactory grains,
    ServerRestart restart,
    TimeProvider time,
    ILogger<IdleWatch> log
) : BackgroundService
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(5);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        var idle = new IdleTime(TimeSpan.FromMinutes(options.Settings.IdleMinutes!.Value), time);
        using var timer = new PeriodicTimer(_period, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            if (idle.IsOver(await IsIdle(stoppingToken)))
            {
                log.LogInformation(
                    "No trial has used this server's devices for {Minutes} minutes: it is shutting down (--idle-minutes)",
                    options.Settings.IdleMinutes
                );
                restart.StopForGood();
                return;
            }
        }
    }

    /// <summary>
    /// Asks the device pool whether trials use this server. The devices themselves don't show this: a free device keeps the state of its last
    /// trial in memory. A server that can't reach the pool counts as busy.
    /// </summary>
    private async Task<bool> IsIdle(CancellationToken cancellation)
    {
        try
        {
            var servers = await grains.GetGrain<IDevicePoolGrain>(0).Servers().WaitAsync(_period, time, cancellation);
            return servers.Any(server => server.Name == options.Name && server.IsIdle);
        }
        catch (Exception) when (!cancellation.IsCancellationRequested)
        {
            return false; // DeviceAnnouncer already logs that the pool can't be reached
        }
    }
}

/// <summary>Measures how long a server has been idle, counted from its start or from when it was last busy.</summary>
internal sealed class IdleTime(TimeSpan limit, TimeProvider time)
{
    private long _lastBusy = time.GetTimestamp();

    /// <summary>Returns whether the server has been idle for the whole limit.</summary>
    public bool IsOver(bool isIdle)
    {
        if (!isIdle)
        {
            _lastBusy = time.GetTimestamp();
        }

        return time.GetElapsedTime(_lastBusy) >= limit;
    }
}

/// <summary>A service that stops the server when its parent process has ended, so that a killed <c>divco run</c> leaves no servers behind.</summary>
internal sealed class ParentWatch(
    ServerOptions options,
    ServerRestart restart,
    TimeProvider time,
    ILogger<ParentWatch> log
) : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1), time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            if (!Processes.IsRunning($"{options.Settings.ParentPid}"))
            {
                log.LogWarning(
                    "The parent process {Pid} has ended: this server is shutting down",
                    options.Settings.ParentPid
                );
                restart.StopForGood();
                return;
            }
        }
    }
}
