using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;

namespace DivCo.Tests;

/// <summary>Loopback ports for servers that start later, or that are killed and start again.</summary>
/// <remarks>
/// Each port stays bound, without listening, until this process ends. So Linux gives it to no other test and to no outgoing connection, and
/// refuses connections to it. A server can still listen on it, because .NET, Redis, Go and Python's servers set SO_REUSEADDR.
/// </remarks>
internal static class FreePorts
{
    private static readonly ConcurrentBag<Socket> _reserved = [];

    public static int Take()
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        _reserved.Add(socket);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        return ((IPEndPoint)socket.LocalEndPoint!).Port;
    }

    public static int[] Take(int count) => [.. Enumerable.Range(0, count).Select(_ => Take())];
}
