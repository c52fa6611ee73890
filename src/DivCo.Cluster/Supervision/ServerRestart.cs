using System.Runtime.InteropServices;
using DivCo.Platform;

namespace DivCo.Cluster.Supervision;

/// <summary>
/// Restarts this server in an orderly way. The server shuts down as after SIGTERM: its trials are handed over or saved, and count no crash. Then it
/// exits with a code that makes its <see cref="Supervisor"/> start a new process. The same follows any shutdown that nobody has asked for.
/// </summary>
/// <remarks>Supervisors don't limit these restarts. A caller must bound the restarts that it asks for.</remarks>
internal sealed class ServerRestart(IHostApplicationLifetime lifetime) : IDisposable
{
    private readonly List<IDisposable> _registrations = [];
    private string? _reason;
    private volatile bool _isStopWanted;

    public bool IsRequested => Volatile.Read(ref _reason) is not null;

    /// <summary>Notes the signals on which the host shuts down, and the cancellation of the command.</summary>
    public void WatchForStop(CancellationToken cancellation)
    {
        foreach (var signal in (PosixSignal[])[PosixSignal.SIGTERM, PosixSignal.SIGINT, PosixSignal.SIGQUIT])
        {
            _registrations.Add(PosixSignalRegistration.Create(signal, _ => _isStopWanted = true));
        }

        _registrations.Add(cancellation.Register(() => _isStopWanted = true));
    }

    /// <summary>Begins a shutdown after which no new process starts.</summary>
    public void StopForGood()
    {
        _isStopWanted = true;
        lifetime.StopApplication();
    }

    public void Dispose() => _registrations.ForEach(registration => registration.Dispose());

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
        if (Volatile.Read(ref _reason) is { } reason)
        {
            Supervisor.AnnounceRestart(reason, ServerExitCode.OrderlyRestart);
            return ServerExitCode.OrderlyRestart;
        }

        if (_isStopWanted)
        {
            return 0;
        }

        Supervisor.AnnounceRestart("this server has shut down because of an error in its log", ServerExitCode.Restart);
        return ServerExitCode.Restart;
    }
}
