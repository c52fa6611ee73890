using DivCo.Protocol;

namespace DivCo.Cluster.Supervision;

/// <summary>
/// Restarts this server in an orderly way. The server shuts down as after SIGTERM: its trials are handed over or saved, and count no crash. Then it
/// exits with a code that makes its <see cref="Supervisor"/> start a new process.
/// </summary>
/// <remarks>Supervisors don't limit these restarts. A caller must bound the restarts that it asks for.</remarks>
internal sealed class ServerRestart(IHostApplicationLifetime lifetime)
{
    private string? _reason;

    public bool IsRequested => Volatile.Read(ref _reason) is not null;

    /// <summary>Begins the shutdown, and returns at once. Does nothing if the server is shutting down already, because that may be for good.</summary>
    public void Request(string reason)
    {
        if (
            lifetime.ApplicationStopping.IsCancellationRequested
            || Interlocked.CompareExchange(ref _reason, reason, null) is not null
        )
        {
            return;
        }

        lifetime.StopApplication();
    }

    /// <summary>
    /// Returns the code with which the process exits after its shutdown, and writes the reason for a restart. Call it last, because <c>divco run</c>
    /// shows the end of a server's log.
    /// </summary>
    public int Finish()
    {
        if (Volatile.Read(ref _reason) is not { } reason)
        {
            return 0;
        }

        Supervisor.AnnounceRestart(reason, ServerExitCode.OrderlyRestart);
        return ServerExitCode.OrderlyRestart;
    }
}
