using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.Collectives.Exchange;

/// <summary>Opens a separate connection for each link to another process. Addresses with https use TLS.</summary>
/// <param name="tls">The TLS options. If null, connections to https addresses fail.</param>
/// <param name="key">The key sent to peers. Null if they don't require one.</param>
internal sealed class PeerDialer(ExchangeTls? tls, ExchangeKey? key)
{
    public static readonly TimeSpan FirstRetry = TimeSpan.FromMilliseconds(25);
    public static readonly TimeSpan LongestRetry = TimeSpan.FromMilliseconds(500);

    /// <summary>Returns the headers that prove that a call comes from the same cluster.</summary>
    public Metadata CreateAuthHeaders() =>
        key is null ? [] : new Metadata { { "authorization", $"Bearer {key.Token}" } };

    public GrpcChannel Open(Uri address, ExchangeTimeouts timeouts, int maxMessageBytes)
    {
        // Connect to peers directly: a proxy from the environment is for addresses outside the cluster.
        var handler = new SocketsHttpHandler { UseProxy = false, ConnectTimeout = timeouts.Peer };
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
                InitialReconnectBackoff = FirstRetry,
                MaxReconnectBackoff = LongestRetry,
                MaxReceiveMessageSize = maxMessageBytes,
                ThrowOperationCanceledOnCancellation = true,
            }
        );
    }
}
