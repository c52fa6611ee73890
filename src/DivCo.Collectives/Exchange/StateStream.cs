using DivCo.Collectives.Exchange.V1;
using Grpc.Core;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// The training state that is being received from another worker. Reading blocks until more data arrives. The stream ends
/// after exactly <see cref="Length"/> bytes, and doesn't verify them. Only one thread may use it.
/// </summary>
/// <remarks>
/// Reading throws <see cref="PeerLostException"/> if the source is gone or silent, and <see cref="OperationCanceledException"/> after a cancellation.
/// </remarks>
internal sealed class StateStream : Stream
{
    private readonly IEnumerator<StateChunk> _chunks;
    private readonly FetchStateRequest _request;
    private readonly Uri _address;
    private readonly CancellationToken _abort;
    private ReadOnlyMemory<byte> _unread;
    private long _received;

    /// <summary>Waits for the first chunk.</summary>
    public StateStream(IEnumerable<StateChunk> chunks, FetchStateRequest request, Uri address, CancellationToken abort)
    {
        _chunks = chunks.GetEnumerator();
        _request = request;
        _address = address;
        _abort = abort;
        Length = Next()?.TotalBytes ?? throw Lost("it ended the call without a message");
    }

    public override bool CanRead => true;

    public override bool CanSeek => false;

    public override bool CanWrite => false;

    /// <summary>Size of the whole state in bytes, as announced by the source.</summary>
    public override long Length { get; }

    public override long Position
    {
        get => _received - _unread.Length;
        set => throw new NotSupportedException();
    }

    public override int Read(Span<byte> buffer)
    {
        while (_unread.IsEmpty && Next() is { } chunk)
        {
            _unread = chunk.Data.Memory;
            _received += _unread.Length;
        }

        if (_received > Length || (_unread.IsEmpty && _received < Length))
        {
            throw Lost($"it sent {_received} bytes, but announced {Length}");
        }

        var count = Math.Min(buffer.Length, _unread.Length);
        _unread.Span[..count].CopyTo(buffer);
        _unread = _unread[count..];
        return count;
    }

    public override int Read(byte[] buffer, int offset, int count) => Read(buffer.AsSpan(offset, count));

    public override void Flush() { }

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        _chunks.Dispose();
        base.Dispose(disposing);
    }

    /// <returns>Null after the last chunk.</returns>
    private StateChunk? Next()
    {
        try
        {
            _abort.ThrowIfCancellationRequested();
            return _chunks.MoveNext() ? _chunks.Current : null;
        }
        catch (Exception e)
        {
            var reason = e is RpcException rpc ? rpc.Status.Detail : e.Message;
            throw _abort.IsCancellationRequested ? new OperationCanceledException(_abort) : Lost(reason, e);
        }
    }

    private PeerLostException Lost(string reason, Exception? cause = null) =>
        new(
            -1,
            _request.Source,
            $"Lost {_request.Source} at {_address} while receiving its state for quorum {_request.Epoch} of {_request.TrialId}: {reason.TrimEnd('.')}.",
            cause
        );
}
