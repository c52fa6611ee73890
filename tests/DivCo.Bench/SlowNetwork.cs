using System.Buffers;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;

namespace DivCo.Bench;

/// <summary>TCP relays that limit each connection to 20 MB/s in each direction, and delay its bytes by at least 1 ms.</summary>
internal sealed class SlowNetwork : IDisposable
{
    private const double BytesPerSecond = 20e6;
    private const int BlockBytes = 64 << 10;
    private const int QueuedBlocks = 16;
    private static readonly TimeSpan _delay = TimeSpan.FromMilliseconds(1);

    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private readonly ConcurrentBag<Socket> _sockets = [];

    /// <summary>Starts a relay in front of a server, and returns its address.</summary>
    public string Relay(string address)
    {
        var listener = CreateSocket();
        listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        listener.Listen();
        StartThread(() =>
        {
            while (true)
            {
                var near = listener.Accept();
                near.NoDelay = true;
                _sockets.Add(near);
                var far = CreateSocket();
                far.Connect(IPEndPoint.Parse(new Uri(address).Authority));
                Forward(near, far);
                Forward(far, near);
            }
        });
        return $"http://{listener.LocalEndPoint}";
    }

    public void Dispose()
    {
        foreach (var socket in _sockets)
        {
            socket.Dispose();
        }
    }

    // Timers are too coarse for a millisecond, so the relays use threads that sleep.
    private static void StartThread(Action work)
    {
        var thread = new Thread(() =>
        {
            try
            {
                work();
            }
            catch (Exception closed) when (closed is SocketException or ObjectDisposedException) { }
        })
        {
            IsBackground = true,
        };
        thread.Start();
    }

    private Socket CreateSocket()
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        _sockets.Add(socket);
        return socket;
    }

    private void Forward(Socket from, Socket to)
    {
        var blocks = new BlockingCollection<Block>(QueuedBlocks);
        StartThread(() => Receive(from, blocks));
        StartThread(() => Send(blocks, to));
    }

    private void Receive(Socket from, BlockingCollection<Block> blocks)
    {
        try
        {
            var busyUntil = TimeSpan.Zero;
            var bytes = ArrayPool<byte>.Shared.Rent(BlockBytes);
            while (from.Receive(bytes) is > 0 and var length)
            {
                // An idle connection earns no credit for later.
                var start = TimeSpan.FromTicks(Math.Max(busyUntil.Ticks, _clock.Elapsed.Ticks));
                busyUntil = start + TimeSpan.FromSeconds(length / BytesPerSecond);
                blocks.Add(new Block(bytes, length, busyUntil + _delay));
                bytes = ArrayPool<byte>.Shared.Rent(BlockBytes);
            }
        }
        finally
        {
            blocks.CompleteAdding();
        }
    }

    private void Send(BlockingCollection<Block> blocks, Socket to)
    {
        foreach (var block in blocks.GetConsumingEnumerable())
        {
            while (_clock.Elapsed < block.Due)
            {
#pragma warning disable RS0030 // The delay is the purpose here.
                Thread.Sleep(1);
#pragma warning restore RS0030
            }

            to.Send(block.Bytes.AsSpan(0, block.Length));
            ArrayPool<byte>.Shared.Return(block.Bytes);
        }

        to.Shutdown(SocketShutdown.Send);
    }

    private readonly record struct Block(byte[] Bytes, int Length, TimeSpan Due);
}
