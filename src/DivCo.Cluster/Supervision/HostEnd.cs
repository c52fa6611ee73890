namespace DivCo.Cluster.Supervision;

/// <summary>The end of a server's host.</summary>
internal static class HostEnd
{
    /// <summary>Waits until the host has shut down. A failed background service is no exception here, because a new process may recover.</summary>
    public static async Task Wait(IHost host, CancellationToken cancellation)
    {
        var services = host.Services.GetServices<IHostedService>().OfType<BackgroundService>().ToList();
        try
        {
            await host.WaitForShutdownAsync(cancellation);
        }
        catch when (services.Exists(service => service.ExecuteTask is { IsFaulted: true }))
        {
            // The host has logged the error.
        }
    }
}
