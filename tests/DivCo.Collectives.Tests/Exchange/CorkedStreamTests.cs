using System.Net;
using System.Net.Sockets;
using DivCo.Collectives.Exchange;

namespace DivCo.Collectives.Tests.Exchange;

public sealed class CorkedStreamTests
{
    private const int Frame = (16 * 1024) + 9;

    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData(true, Frame)]
    [InlineData(true, Frame, Frame, Frame)]
    [InlineData(false, Frame, 17)] // the answer to a ping, while flow control blocks the rest of a message
    [InlineData(false, Frame, 1 << 20)] // more than the stream can collect
    public async Task Collected_frames_arrive_in_order_after_a_short_write_or_the_end_of_the_message(
        bool uncork,
        params int[] writes
    )
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        await socket.ConnectAsync(listener.LocalEndpoint, Cancellation);
        await using var stream = new CorkedStream(socket);
        using var peer = await listener.AcceptTcpClientAsync(Cancellation);
        var sent = new byte[writes.Sum()];
        var received = new byte[writes.Sum()];
        new Random(1).NextBytes(sent);

        stream.Cork();
        await stream.WriteAsync(sent.AsMemory(0, writes[0]), Cancellation);
        Assert.Equal(0, peer.Available);

        var reading = peer.GetStream().ReadExactlyAsync(received, Cancellation).AsTask();
        for (var i = 1; i < writes.Length; i++)
        {
            await stream.WriteAsync(sent.AsMemory(writes[..i].Sum(), writes[i]), Cancellation);
        }

        if (uncork)
        {
            await stream.UncorkAsync(Cancellation);
        }

        await reading.WaitAsync(TimeSpan.FromMinutes(1), Cancellation);
        Assert.Equal(sent, received);
    }
}
