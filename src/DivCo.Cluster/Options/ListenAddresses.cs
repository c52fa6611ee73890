using System.Net;
using System.Net.Sockets;

namespace DivCo.Cluster.Options;

/// <summary>
/// The address at which a server listens, the address at which other servers reach it, and the address of its admin port. If other machines can reach
/// the server, it needs TLS and tokens, unless <c>--insecure</c> is set.
/// </summary>
internal sealed record ListenAddresses(IPAddress Listen, IPAddress Advertise, IPAddress AdminListen)
{
    /// <param name="isSecure">True if the server has certificates and, if it serves the API, also tokens.</param>
    public static ListenAddresses Resolve(ServerConfiguration configuration, bool isSecure)
    {
        var settings = configuration.Settings;
        var listen = Parse(configuration, nameof(settings.Listen), settings.Listen);
        if (listen is not null && !IPAddress.IsLoopback(listen) && !isSecure && !settings.Insecure)
        {
            configuration.AddError(
                nameof(settings.Listen),
                "other machines can reach this address; set --tls, and also --tokens if the server has the API (on a network that you trust, --insecure is enough)"
            );
        }

        var advertise = settings.Advertise is null
            ? listen
            : Parse(configuration, nameof(settings.Advertise), settings.Advertise);
        if (advertise is not null && IsAny(advertise))
        {
            configuration.AddError(
                nameof(settings.Listen),
                "other servers can't connect to this address; set --advertise to an address at which they reach this machine"
            );
        }

        var admin = Parse(configuration, nameof(settings.AdminListen), settings.AdminListen);
        return new ListenAddresses(
            RequireLocal(configuration, nameof(settings.Listen), listen),
            advertise ?? IPAddress.Loopback,
            RequireLocal(configuration, nameof(settings.AdminListen), admin)
        );
    }

    /// <summary>
    /// Returns the address if this machine has it. Otherwise, adds an error and returns loopback, so that the ports can be checked anyway.
    /// </summary>
    private static IPAddress RequireLocal(ServerConfiguration configuration, string name, IPAddress? address)
    {
        if (address is not null && !IsLocal(address))
        {
            configuration.AddError(name, "is not an address of this machine");
            return IPAddress.Loopback;
        }

        return address ?? IPAddress.Loopback;
    }

    private static IPAddress? Parse(ServerConfiguration configuration, string name, string text)
    {
        if (IPAddress.TryParse(text, out var address))
        {
            return address;
        }

        configuration.AddError(name, "give an IP address of this machine, such as 127.0.0.1");
        return null;
    }

    private static bool IsAny(IPAddress address) => address.Equals(IPAddress.Any) || address.Equals(IPAddress.IPv6Any);

    private static bool IsLocal(IPAddress address)
    {
        using var probe = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            probe.Bind(new IPEndPoint(address, 0));
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
