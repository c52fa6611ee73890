using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;

namespace DivCo.Cluster.Options;

/// <summary>The choice of a server's ports. Each port is tested on this machine, to be sure that it's free.</summary>
internal static class ServerPorts
{
    private const int FirstChosen = 10_240;
    private const int FirstOutgoing = 32_768;
    private const int Attempts = 64;

    // Sockets that reserve the chosen ports. They stay open until the process ends, because this class can't know when Orleans starts to listen on
    // them.
    private static readonly ConcurrentBag<Socket> _claims = [];

    /// <summary>Chooses the ports. Holds all ports open until the last one is chosen, so that no port is chosen twice.</summary>
    /// <returns>The port for each setting. 0 if a server with this role doesn't use the port.</returns>
    public static IReadOnlyDictionary<string, int> Choose(ServerConfiguration configuration, ListenAddresses addresses)
    {
        var settings = configuration.Settings;
        var hasApi = settings.Role != ServerRole.Silo;
        var hasGrains = settings.Role != ServerRole.Gateway;
        (string Name, int Wanted, bool IsServed)[] ports =
        [
            (nameof(settings.ApiPort), settings.ApiPort, hasApi),
            (nameof(settings.ExchangePort), settings.ExchangePort, hasGrains),
            (nameof(settings.AdminPort), settings.AdminPort, true),
            (nameof(settings.SiloPort), settings.SiloPort, hasGrains),
            (nameof(settings.GatewayPort), settings.GatewayPort, hasGrains),
        ];
        var chosen = ports.ToDictionary(port => port.Name, _ => 0);
        var listeners = new List<Socket>();
        foreach (
            var (name, port, _) in ports.Where(port => port.IsServed && port.Wanted is >= 0 and <= ushort.MaxValue)
        )
        {
            var address = name switch
            {
                nameof(settings.AdminPort) => addresses.AdminListen,
                nameof(settings.ApiPort) when settings.Job is not null => IPAddress.Loopback,
                _ => addresses.Listen,
            };
            try
            {
                var listener = port == 0 ? ListenOnFreePort(address) : Listen(new IPEndPoint(address, port));
                listeners.Add(listener);
                chosen[name] = ((IPEndPoint)listener.LocalEndPoint!).Port;
            }
            catch (SocketException e)
            {
                configuration.AddError(
                    name,
                    $"cannot listen on this port ({e.SocketErrorCode}); stop the program that uses it, or choose another one (0 for any free port)"
                );
            }
        }

        listeners.ForEach(listener => listener.Dispose());
        return chosen;
    }

    /// <summary>
    /// Returns a listener on a free port below 32768. Linux uses higher ports for outgoing connections, so another process could take a higher port
    /// before this server listens on it. A claim keeps other servers from choosing the same port.
    /// </summary>
    public static Socket ListenOnFreePort(IPAddress address)
    {
        for (var attempt = 0; attempt < Attempts; attempt++)
        {
            var port = RandomNumberGenerator.GetInt32(FirstChosen, FirstOutgoing);
            try
            {
                _claims.Add(Claim(port));
                return Listen(new IPEndPoint(address, port));
            }
            catch (SocketException e)
                when (e.SocketErrorCode is SocketError.AddressAlreadyInUse or SocketError.AccessDenied)
            {
                // The port is taken or reserved: try another one.
            }
        }

        return Listen(new IPEndPoint(address, 0));
    }

    /// <summary>
    /// Claims a port by binding a Unix socket to an abstract name, one without a file. Like a port, such a name can be used only once per network
    /// namespace, and it becomes free when the process ends.
    /// </summary>
    private static Socket Claim(int port) => Listen(new UnixDomainSocketEndPoint($"\0divco/port/{port}"));

    private static Socket Listen(EndPoint address)
    {
        var protocol = address is IPEndPoint ? ProtocolType.Tcp : ProtocolType.Unspecified;
        var socket = new Socket(address.AddressFamily, SocketType.Stream, protocol);
        try
        {
            socket.Bind(address);
            socket.Listen();
            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }
}
