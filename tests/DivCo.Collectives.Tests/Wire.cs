using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;

namespace DivCo.Collectives.Tests;

/// <summary>A TCP relay in front of a server. It can stop forwarding data, as if the machine were paused, or cut the connections.</summary>
internal sealed class Wire : IAsyncDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly CancellationTokenSource _end = new();
    private readonly ConcurrentQueue<Connection> _connections = [];
    private readonly IPEndPoint _target;
    private readonly Task _accepting;
    private volatile bool _isPaused;

    public Wire(Uri target)
    {
        _target = IPEndPoint.Parse(target.Authority);
        _listener.Start();
        _accepting = AcceptAsync();
    }

    public Uri Address => new($"http://{_listener.LocalEndpoint}/");

    /// <summary>All connections so far, in the order of their arrival.</summary>
    public IReadOnlyList<Connection> Connections => [.. _connections];

    public void Pause() => _isPaused = true;

    /// <summary>Waits until the relay has forwarded this many bytes.</summary>
    public async Task CarriedAsync(long bytes, CancellationToken cancellation)
    {
        while (_connections.Sum(connection => connection.Carried) < bytes)
        {
            await Task.Delay(1, cancellation);
        }
    }

    public void Cut()
    {
        foreach (var connection in _connections)
        {
            connection.Cut();
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _end.CancelAsync();
        _listener.Stop();
        Cut();
        await _accepting;
        _end.Dispose();
    }

    private async Task AcceptAsync()
    {
        try
        {
            while (true)
            {
                var near = await _listener.AcceptSocketAsync(_end.Token);
                var far = new Socket(SocketType.Stream, ProtocolType.Tcp);
                await far.ConnectAsync(_target, _end.Token);
                var connection = new Connection(near, far);
                _connections.Enqueue(connection);
                _ = CarryAsync(connection, near, far);
                _ = CarryAsync(connection, far, near);
            }
        }
        catch (Exception exception)
            when (exception is OperationCanceledException or SocketException or ObjectDisposedException) { }
    }

    private async Task CarryAsync(Connection connection, Socket from, Socket to)
    {
        var buffer = new byte[64 * 1024];
        try
        {
            int read;
            while ((read = await from.ReceiveAsync(buffer, _end.Token)) > 0)
            {
                if (_isPaused || connection.IsPaused)
                {
                    await Task.Delay(Timeout.Infinite, _end.Token);
                }

                connection.Count(read);
                for (var sent = 0; sent < read; )
                {
                    sent += await to.SendAsync(buffer.AsMemory(sent, read - sent), _end.Token);
                }
            }

            to.Shutdown(SocketShutdown.Send);
        }
        catch (Exception exception)
            when (exception is OperationCanceledException or SocketException or ObjectDisposedException)
        {
            to.Dispose();
        }
    }

    internal sealed class Connection(Socket near, Socket far)
    {
        private long _carried;
        private volatile bool _isPaused;

        /// <summary>Bytes that were forwarded, in both directions.</summary>
        public long Carried => Interlocked.Read(ref _carried);

        public bool IsPaused => _isPaused;

        public void Count(int bytes) => Interlocked.Add(ref _carried, bytes);

        public void Pause() => _isPaused = true;

        public void Cut()
        {
            near.Close(timeout: 0);
            far.Close(timeout: 0);
        }
    }
}
