using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.Collectives.Exchange;

/// <summary>Opens a separate connection for each link to another process. Addresses with https use TLS.</summary>
/// <param name="tls">The TLS options. If null, connections to https addresses fail.</param>
/// <param name="key">The key sent to peers. Null if they don't require one.</param>
/// <param name="transport">The fastest transport that may be used.</param>
internal sealed class PeerDialer(ExchangeTls? tls, ExchangeKey? key, ExchangeTransport transport)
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

        if (transport != ExchangeTransport.Tcp && LocalSocket.For(address) is { } local)
        {
            handler.ConnectCallback = async (context, cancel) =>
                await LocalSocket.ConnectAsync(local, cancel) ?? await ConnectTcpAsync(context.DnsEndPoint, cancel);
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

    private static async Task<Stream> ConnectTcpAsync(DnsEndPoint endpoint, CancellationToken cancel)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        try
        {
            await socket.ConnectAsync(endpoint, cancel);
            return new NetworkStream(socket, ownsSocket: true);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }
}

/// <summary>
/// The Unix socket that processes on one host use instead of a loopback address. It has an abstract name, so it leaves no
/// file behind. Like the loopback address, it can only be reached from the same network namespace.
/// </summary>
public static partial class LocalSocket
{
    private const int SolSocket = 1,
        SoPeerCredentials = 17;

    /// <summary>Returns the Unix socket for an address. Null if the address isn't a loopback address or uses TLS.</summary>
    public static UnixDomainSocketEndPoint? For(Uri address)
    {
        ArgumentNullException.ThrowIfNull(address);
        return
            OperatingSystem.IsLinux()
            && address is { IsAbsoluteUri: true, IsLoopback: true }
            && address.Scheme == Uri.UriSchemeHttp
            ? new UnixDomainSocketEndPoint($"\0divco-exchange-{address.Authority}")
            : null;
    }

    /// <summary>
    /// Connects to the socket if it exists and its server runs as the same user. Without this check, any user could pose as
    /// the server, because abstract names have no permissions.
    /// </summary>
    /// <returns>The connection. Null if the socket can't be used.</returns>
    internal static async Task<Stream?> ConnectAsync(EndPoint endpoint, CancellationToken cancel)
    {
        var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            await socket.ConnectAsync(endpoint, cancel);
            if (GetPeerUserId(socket) == EffectiveUser())
            {
                return new NetworkStream(socket, ownsSocket: true);
            }
        }
        catch (SocketException)
        {
            // No such socket: the server is of an older release, or in another network namespace.
        }
        catch
        {
            socket.Dispose();
            throw;
        }

        socket.Dispose();
        return null;
    }

    private static uint GetPeerUserId(Socket socket)
    {
        Span<int> processUserGroup = stackalloc int[3];
        socket.GetRawSocketOption(SolSocket, SoPeerCredentials, MemoryMarshal.AsBytes(processUserGroup));
        return (uint)processUserGroup[1];
    }

    [LibraryImport("libc", EntryPoint = "geteuid")]
    private static partial uint EffectiveUser();
}
