using Microsoft.AspNetCore.Connections;

namespace DivCo.Cluster.Server;

/// <summary>
/// A service that closes all remaining connections two seconds after shutdown has begun. The web server stops only when its last connection
/// has closed, so a client with a half-sent request or an unread answer could block the shutdown.
/// </summary>
internal sealed class ConnectionCloser(TimeProvider time, ILogger<ConnectionCloser> log)
    : IHostedLifecycleService,
        IDisposable
{
    private static readonly TimeSpan _grace = TimeSpan.FromSeconds(2);

    private readonly CancellationTokenSource _end = new(Timeout.InfiniteTimeSpan, time);
    private int _open;

    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppingAsync(CancellationToken cancellationToken)
    {
        _end.Token.Register(() =>
        {
            if (_open > 0)
            {
                log.LogInformation(
                    "Closing connections that are still open {Seconds} s after shutdown began: {Count}",
                    _grace.TotalSeconds,
                    _open
                );
            }
        });
        _end.CancelAfter(_grace);
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose() => _end.Dispose();

    /// <summary>Counts the connections of a port and aborts them at shutdown. Runs as connection middleware.</summary>
    public ConnectionDelegate Track(ConnectionDelegate next) =>
        async connection =>
        {
            Interlocked.Increment(ref _open);
            try
            {
                await using var end = _end.Token.UnsafeRegister(
                    _ => connection.Abort(new ConnectionAbortedException("this server is shutting down")),
                    null
                );
                await next(connection);
            }
            finally
            {
                Interlocked.Decrement(ref _open);
            }
        };
}
