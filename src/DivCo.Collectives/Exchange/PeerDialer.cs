using System.Diagnostics;
using System.Net.Sockets;
using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.Collectives.Exchange;

/// <summary>Opens a separate connection for each link to another process. Addresses with https use TLS.</summary>
/// <param name="tls">The TLS options. If null, connections to https addresses fail.</param>
/// <param name="key">The key sent to peers. Null if they don't require one.</param>
internal sealed class PeerDialer(ExchangeTls? tls, ExchangeKey? key)
{
    private static readonly TimeSpan _firstPause = TimeSpan.FromMilliseconds(25);
    private static readonly TimeSpan _longestPause = TimeSpan.FromMilliseconds(500);

    /// <summary>Starts a call, and starts it again until the peer answers. Returns the call that succeeded.</summary>
    /// <param name="answered">Completes when the peer has answered.</param>
    /// <param name="retryLimit">Returns how long to retry calls that fail with a status.</param>
    public static async Task<T> CallAsync<T>(
        Func<T> start,
        Func<T, Task> answered,
        Func<StatusCode, TimeSpan> retryLimit,
        CancellationToken cancel
    )
        where T : IDisposable
    {
        var started = Stopwatch.GetTimestamp();
        for (var pause = _firstPause; ; pause = pause * 2 < _longestPause ? pause * 2 : _longestPause)
        {
            var call = start();
            try
            {
                await answered(call);
                return call;
            }
            catch (RpcException exception) when (Stopwatch.GetElapsedTime(started) < retryLimit(exception.StatusCode))
            {
                call.Dispose();
                await Task.Delay(pause, cancel);
            }
            catch
            {
                call.Dispose();
                throw;
            }
        }
    }

    /// <summary>Returns the headers that prove that a call comes from the same cluster.</summary>
    public Metadata CreateAuthHeaders() =>
        key is null ? [] : new Metadata { { "authorization", $"Bearer {key.Token}" } };

    /// <param name="connected">Receives the stream of each connection that the channel opens.</param>
    public GrpcChannel Open(
        Uri address,
        ExchangeTimeouts timeouts,
        int maxMessageBytes,
        Action<CorkedStream>? connected = null
    )
    {
        // Connect to peers directly: a proxy from the environment is for addresses outside the cluster.
        var handler = new SocketsHttpHandler
        {
            UseProxy = false,
            ConnectCallback = ConnectAsync,
            ConnectTimeout = 2 * timeouts.Peer, // for TCP and the TLS handshake together
        };
        if (address.Scheme == Uri.UriSchemeHttps)
        {
            handler.SslOptions = tls?.Client()
                ?? throw new InvalidOperationException(
                    $"Can't connect to {address}: it requires TLS, and this process has no certificate."
                );
        }

        return GrpcChannel.ForAddress(
            address,
            new GrpcChannelOptions
            {
                HttpHandler = handler,
                DisposeHttpClient = true,
                MaxReceiveMessageSize = maxMessageBytes,
                ThrowOperationCanceledOnCancellation = true,
            }
        );

        async ValueTask<Stream> ConnectAsync(SocketsHttpConnectionContext context, CancellationToken cancellation)
        {
            var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
            try
            {
                // Closing the socket gives a socket error, so the call ends as Unavailable, and the caller retries.
                using (var timeout = new CancellationTokenSource(timeouts.Peer))
                using (timeout.Token.Register(socket.Dispose))
                {
                    await socket.ConnectAsync(context.DnsEndPoint, cancellation);
                }

                var stream = new CorkedStream(socket);
                connected?.Invoke(stream);
                return stream;
            }
            catch
            {
                socket.Dispose();
                throw;
            }
        }
    }
}
