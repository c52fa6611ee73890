using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Net.Sockets;

namespace DivCo.Bench;

/// <summary>
/// One end of a plain socket connection between two ranks. Both ends send a buffer to each other at the same time, as in an all-reduce.
/// </summary>
internal sealed class SocketPair : IDisposable
{
    private const int Piece = 1 << 20;

    private readonly Socket _socket;
    private readonly byte[] _outgoing,
        _incoming;

    private SocketPair(Socket socket, long bytes)
    {
        _socket = socket;
        _outgoing = new byte[bytes];
        _incoming = new byte[bytes];
        _socket.NoDelay = true;
    }

    public static Socket Listen()
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        socket.Listen();
        return socket;
    }

    public static string AddressOf(Socket listener) => $"{((IPEndPoint)listener.LocalEndPoint!).Port}";

    public static SocketPair Accept(Socket listener, long bytes) => new(listener.Accept(), bytes);

    public static SocketPair Connect(string address, long bytes)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp);
        socket.Connect(IPAddress.Loopback, int.Parse(address, CultureInfo.InvariantCulture));
        return new SocketPair(socket, bytes);
    }

    /// <summary>
    /// Exchanges buffers several times, and returns the duration of each exchange in seconds. Before each exchange, the two ends wait for each other.
    /// This wait isn't measured.
    /// </summary>
    public double[] Exchange(int times)
    {
        var seconds = new double[times];
        for (var i = 0; i < times; i++)
        {
            Swap(1);
            var began = Stopwatch.GetTimestamp();
            Swap(_outgoing.Length);
            seconds[i] = Stopwatch.GetElapsedTime(began).TotalSeconds;
        }

        return seconds;
    }

    public void Dispose() => _socket.Dispose();

    private void Swap(int length)
    {
        var sender = new Thread(() =>
        {
            for (var sent = 0; sent < length; )
            {
                sent += _socket.Send(_outgoing.AsSpan(sent, Math.Min(Piece, length - sent)));
            }
        });
        sender.Start();
        for (var received = 0; received < length; )
        {
            received += _socket.Receive(_incoming.AsSpan(received, Math.Min(Piece, length - received)))
                is > 0
                    and var count
                ? count
                : throw new IOException("the other process closed the socket");
        }

        sender.Join();
    }
}
