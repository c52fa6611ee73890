using System.Net;
using System.Net.Sockets;

namespace DivCo.EndToEnd.Tests.Processes;

/// <summary>A port of this machine that leads to a server, like that of kubectl port-forward. It counts the bytes, and can hold them up.</summary>
internal sealed class PortForward : IDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private long _bytes;

    public PortForward(Uri target)
    {
        Target = target;
        _listener.Start();
        _ = Accept();
    }

    /// <summary>The server that new connections lead to.</summary>
    public Uri Target { get; set; }

    public string Address => $"http://{_listener.LocalEndpoint}";

    /// <summary>Bytes so far, in both directions.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Value of <see cref="Bytes"/> from which nothing passes.</summary>
    public long Limit { get; set; } = long.MaxValue;

    public void Dispose()
    {
        Limit = long.MaxValue;
        _listener.Dispose();
    }

    private async Task Accept()
    {
        while (true)
        {
            _ = Forward(await _listener.AcceptTcpClientAsync());
        }
    }

    private async Task Forward(TcpClient accepted)
    {
        using var client = accepted;
        using var server = new TcpClient { NoDelay = client.NoDelay = true };
        await server.ConnectAsync(Target.Host, Target.Port);
        await Task.WhenAny(Copy(client.GetStream(), server.GetStream()), Copy(server.GetStream(), client.GetStream()));
    }

    private async Task Copy(Stream from, Stream to)
    {
        var buffer = new byte[1 << 16];
        while (await from.ReadAsync(buffer) is > 0 and var read)
        {
            await Deadline.Until("the port to open again", () => Bytes < Limit);
            Interlocked.Add(ref _bytes, read);
            await to.WriteAsync(buffer.AsMemory(0, read));
        }
    }
}
