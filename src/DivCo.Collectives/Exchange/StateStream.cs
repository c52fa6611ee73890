using System.Buffers;
using System.IO.Pipelines;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// The training state that is being received from another worker. Reading blocks until more data arrives. The stream ends
/// after exactly <see cref="Bytes"/> bytes, and doesn't verify them. Only one thread may use it.
/// </summary>
/// <remarks>
/// Reading throws <see cref="PeerLostException"/> if the source is gone or silent, and <see cref="OperationCanceledException"/> after a cancellation.
/// </remarks>
public sealed class StateStream : Stream
{
    private readonly PipeReader _content;
    private readonly Func<Exception, Exception> _describe;
    private readonly TimeSpan _timeout;
    private readonly CancellationToken _abort;
    private readonly Action _close;
    private long _read;

    /// <param name="timeout">Longest wait for more data.</param>
    /// <param name="describe">Converts the error that ended the transfer to the exception that reading throws.</param>
    /// <param name="close">Called when the stream is disposed.</param>
    internal StateStream(
        long bytes,
        long updates,
        string sha256,
        PipeReader content,
        TimeSpan timeout,
        Func<Exception, Exception> describe,
        Action close,
        CancellationToken abort
    )
    {
        (Bytes, Updates, Sha256) = (bytes, updates, sha256);
        (_content, _timeout, _describe, _close, _abort) = (content, timeout, describe, close, abort);
    }

    /// <summary>Size of the whole state in bytes, as announced by the source.</summary>
    public long Bytes { get; }

    /// <summary>Number of updates that the state includes, as announced by the source.</summary>
    public long Updates { get; }

    /// <summary>SHA-256 of the state, as announced by the source.</summary>
    public string Sha256 { get; }

    public override bool CanRead => true;

    public override bool CanSeek => false;

    public override bool CanWrite => false;

    public override long Length => Bytes;

    public override long Position
    {
        get => _read;
        set => throw new NotSupportedException();
    }

    public override int Read(Span<byte> buffer)
    {
        if (buffer.IsEmpty)
        {
            return 0;
        }

        try
        {
            var result = Next();
            var count = (int)Math.Min(buffer.Length, result.Buffer.Length);
            if (_read + result.Buffer.Length > Bytes || (count == 0 && _read < Bytes))
            {
                throw new InvalidDataException($"it sent {_read + result.Buffer.Length} bytes, but announced {Bytes}");
            }

            result.Buffer.Slice(0, count).CopyTo(buffer);
            _content.AdvanceTo(result.Buffer.GetPosition(count));
            _read += count;
            return count;
        }
        catch (Exception exception)
        {
            throw _abort.IsCancellationRequested ? new OperationCanceledException(_abort) : _describe(exception);
        }
    }

    public override int Read(byte[] buffer, int offset, int count) => Read(buffer.AsSpan(offset, count));

    public override void Flush() { }

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        if (disposing)
        {
            _content.Complete();
            _close();
        }

        base.Dispose(disposing);
    }

    private ReadResult Next()
    {
        var next = _content.ReadAsync(_abort).AsTask();
        return Task.WaitAny([next], _timeout) == 0
            ? next.GetAwaiter().GetResult()
            : throw new TimeoutException($"it sent nothing for {_timeout.TotalSeconds:0.###} s");
    }
}

/// <summary>
/// A stream that writes to a pipe, and blocks while the pipe is full. It divides large spans into small blocks, because
/// the pipe checks its limit only after each write.
/// </summary>
/// <param name="stallTimeout">Longest wait for room in the pipe.</param>
internal sealed class BlockingPipeStream(PipeWriter pipe, TimeSpan stallTimeout, CancellationToken cancel) : Stream
{
    private const int BlockBytes = 256 << 10;

    public override bool CanRead => false;

    public override bool CanSeek => false;

    public override bool CanWrite => true;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    /// <exception cref="OperationCanceledException">The transfer was cancelled.</exception>
    /// <exception cref="TimeoutException">The pipe stayed full for the whole stall timeout, because the receiver read nothing.</exception>
    /// <exception cref="IOException">The receiver disconnected.</exception>
    public override void Write(ReadOnlySpan<byte> buffer)
    {
        while (!buffer.IsEmpty)
        {
            cancel.ThrowIfCancellationRequested();
            var block = buffer[..Math.Min(BlockBytes, buffer.Length)];
            block.CopyTo(pipe.GetSpan(block.Length));
            pipe.Advance(block.Length);
            if (Wait(pipe.FlushAsync(cancel)).IsCompleted)
            {
                throw new IOException("the receiver disconnected");
            }

            buffer = buffer[block.Length..];
        }
    }

    public override void Write(byte[] buffer, int offset, int count) => Write(buffer.AsSpan(offset, count));

    public override void Flush() { }

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    private FlushResult Wait(ValueTask<FlushResult> pending)
    {
        var flush = pending.AsTask();
        return Task.WaitAny([flush], stallTimeout) == 0
            ? flush.GetAwaiter().GetResult()
            : throw new TimeoutException($"the receiver read nothing for {stallTimeout.TotalSeconds:0.#} s");
    }
}
