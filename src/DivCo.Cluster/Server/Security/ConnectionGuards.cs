using Grpc.Core;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace DivCo.Cluster.Server;

/// <summary>
/// An interceptor that answers malformed requests with INVALID_ARGUMENT and doesn't log them. By default, gRPC answers UNKNOWN and logs a stack
/// trace, so any client could fill the log. Since gRPC's own log is off, this class logs the exceptions of the service methods.
/// </summary>
internal sealed class MalformedRequests(ILogger<MalformedRequests> log) : CallWrapper
{
    /// <summary>The log category in which gRPC reports failed calls, including malformed ones.</summary>
    public const string LogOfGrpc = "Grpc.AspNetCore.Server.ServerCallHandler";

    private const string StatusHeader = "grpc-status",
        MessageHeader = "grpc-message";
    private static readonly string[] _unread = [$"{(int)StatusCode.Unknown}", $"{(int)StatusCode.Internal}"];
    private static readonly object _wasRead = new();

    /// <summary>Replaces the status of requests that gRPC could not parse. Runs as middleware around the gRPC methods.</summary>
    public static async Task Pass(HttpContext call, RequestDelegate next)
    {
        await next(call);
        var answer = call.Response.HasStarted
            ? call.Features.Get<IHttpResponseTrailersFeature>()?.Trailers
            : call.Response.Headers;
        if (
            !call.Items.ContainsKey(_wasRead)
            && answer is { IsReadOnly: false }
            && _unread.Contains(answer[StatusHeader].ToString())
        )
        {
            answer[StatusHeader] = $"{(int)StatusCode.InvalidArgument}";
            answer[MessageHeader] = Uri.EscapeDataString(
                $"the request is not a valid message for {call.Request.Path}; check that the client has this server's version"
            );
        }
    }

    protected override async Task Wrap(MethodType type, object? request, ServerCallContext context, Func<Task> call)
    {
        var items = context.GetHttpContext().Items;
        items[_wasRead] = true;
        try
        {
            await call();
        }
        catch (Exception e)
            when (type == MethodType.DuplexStreaming && e is IOException or InvalidDataException or RpcException)
        {
            // gRPC throws these if a message of the stream is malformed. The gradient exchange reports such messages itself.
            items.Remove(_wasRead);
            throw;
        }
        catch (Exception e)
            when (e is not RpcException and not OperationCanceledException
                && !context.CancellationToken.IsCancellationRequested
            )
        {
            log.LogError(e, "{Method} failed", context.Method);
            throw;
        }
    }
}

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

/// <summary>
/// Cleanup after a silo has failed to start: marks it as dead in the membership table, because otherwise the other silos would keep trying to
/// reach it.
/// </summary>
internal static class FailedStart
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(5);

    public static async Task MarkDead(IServiceProvider services, ILogger log)
    {
        if (services.GetService<IMembershipTable>() is not { } members)
        {
            return;
        }

        using var deadline = new CancellationTokenSource(_timeout);
        try
        {
            // The update fails if another silo has changed the table in the meantime.
            var own = services.GetRequiredService<ILocalSiloDetails>().SiloAddress;
            while (
                await members.ReadRowAsync(own, deadline.Token)
                    is { Members: [({ Status: not SiloStatus.Dead } row, var etag)] } table
            )
            {
                row.Status = SiloStatus.Dead;
                await members.UpdateRowAsync(row, etag, table.Version.Next(), deadline.Token);
                deadline.Token.ThrowIfCancellationRequested();
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            log.LogDebug(
                "Could not mark this silo as dead in the membership table ({Message}); the other silos will detect it",
                e.Message
            );
        }
    }
}
