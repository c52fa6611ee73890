using System.Net.Sockets;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// A socket's stream that can collect the writes of one message, and send them together. .NET's HTTP/2 client writes each frame of 16 KiB by itself,
/// and each write costs a system call and wakes the receiver.
/// </summary>
/// <remarks>
/// A short write always sends everything. It's the end of a message, or an answer that the server waits for, such as the acknowledgement of a ping.
/// </remarks>
internal sealed class CorkedStream(Socket socket) : NetworkStream(socket, ownsSocket: true)
{
    private const int FrameBytes = 16 * 1024;

    private readonly SemaphoreSlim _turn = new(1);
    private readonly byte[] _collected = GC.AllocateUninitializedArray<byte>(Payload.MaxBytes + (2 * FrameBytes));
    private int _length;
    private volatile bool _isCorked;

    /// <summary>Collects full frames until <see cref="UncorkAsync"/> is called.</summary>
    public void Cork() => _isCorked = true;

    /// <summary>Sends the collected frames. Later writes are sent at once.</summary>
    public ValueTask UncorkAsync(CancellationToken cancellation)
    {
        _isCorked = false;
        return WriteAsync(ReadOnlyMemory<byte>.Empty, cancellation);
    }

    public override async ValueTask WriteAsync(
        ReadOnlyMemory<byte> buffer,
        CancellationToken cancellationToken = default
    )
    {
        await _turn.WaitAsync(cancellationToken);
        try
        {
            if (!buffer.Span.TryCopyTo(_collected.AsSpan(_length)))
            {
                await SendCollectedAsync(cancellationToken);
                await base.WriteAsync(buffer, cancellationToken);
                return;
            }

            _length += buffer.Length;
            if (!_isCorked || buffer.Length < FrameBytes)
            {
                await SendCollectedAsync(cancellationToken);
            }
        }
        finally
        {
            _turn.Release();
        }
    }

    private async ValueTask SendCollectedAsync(CancellationToken cancellation)
    {
        if (_length > 0)
        {
            await base.WriteAsync(_collected.AsMemory(0, _length), cancellation);
            _length = 0;
        }
    }
}
