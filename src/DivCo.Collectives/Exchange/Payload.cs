using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// The data of one message. It's in a pooled buffer or in the sender's own buffer, which the
/// sender lends during a collective. Payloads are reference-counted: a method that takes over a reference must release it,
/// and the last release frees the memory. If a release is missing, results stay correct, but the memory can't be reused.
/// </summary>
/// <param name="length">Length in bytes.</param>
internal abstract class Payload(int length)
{
    /// <summary>Maximum size of a payload, in bytes. The sockets use buffers of the same size.</summary>
    public const int MaxBytes = ChunkLayout.MaxBytes;

    private int _references = 1;

    /// <summary>Length in bytes.</summary>
    public int Length => length;

    /// <summary>True if whoever holds the only reference may overwrite the payload, for example with a sum.</summary>
    public bool IsWritable => Loan is null;

    /// <summary>Permission to read a lent buffer. Null if the buffer is pooled.</summary>
    public virtual Loan? Loan => null;

    public abstract Span<byte> Bytes { get; }

    /// <summary>Returns a payload with undefined contents, in a pooled buffer.</summary>
    public static Payload Rent(int length)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(length, MaxBytes);
        return new PooledPayload(length);
    }

    public static Payload CopyOf(ReadOnlySpan<byte> bytes)
    {
        var payload = Rent(bytes.Length);
        bytes.CopyTo(payload.Bytes);
        return payload;
    }

    /// <summary>Wraps part of a buffer without copying it. Peers may read it until the loan ends.</summary>
    public static Payload Lend<T>(Memory<T> part, Loan loan)
        where T : unmanaged => new LentPayload<T>(part, loan);

    public Span<T> As<T>()
        where T : unmanaged => MemoryMarshal.Cast<byte, T>(Bytes);

    public void AddReferences(int count) => Interlocked.Add(ref _references, count);

    public void Release()
    {
        if (Interlocked.Decrement(ref _references) == 0)
        {
            Free();
        }
    }

    /// <summary>Makes the memory available for other payloads.</summary>
    protected abstract void Free();

    private sealed class PooledPayload(int length) : Payload(length)
    {
        private static readonly ArrayPool<byte> _pool = ArrayPool<byte>.Create(MaxBytes, maxArraysPerBucket: 256);

        private readonly byte[] _block = _pool.Rent(length);

        public override Span<byte> Bytes => _block.AsSpan(0, Length);

        protected override void Free() => _pool.Return(_block);
    }

    private sealed class LentPayload<T>(Memory<T> part, Loan loan) : Payload(part.Length * Unsafe.SizeOf<T>())
        where T : unmanaged
    {
        public override Loan Loan => loan;

        public override Span<byte> Bytes => MemoryMarshal.AsBytes(part.Span);

        protected override void Free() { }
    }
}

/// <summary>
/// Permission for other threads to read a rank's buffers during a collective, which saves a copy. The rank revokes it when the collective ends,
/// and may then free the buffers. So a thread may only read them while it holds a <see cref="Reading"/> that is allowed.
/// </summary>
/// <param name="lender">The rank whose buffers are read.</param>
internal sealed class Loan(int lender)
{
    private readonly object _gate = new();
    private int _readers;
    private bool _revoked;

    public int Lender => lender;

    /// <summary>Refuses new readers, and waits for the current ones. They never block: each only copies or adds one chunk.</summary>
    public void Revoke()
    {
        lock (_gate)
        {
            _revoked = true;
            while (_readers > 0)
            {
                Monitor.Wait(_gate);
            }
        }
    }

    private bool TryAddReader()
    {
        lock (_gate)
        {
            if (_revoked)
            {
                return false;
            }

            _readers++;
            return true;
        }
    }

    private void RemoveReader()
    {
        lock (_gate)
        {
            _readers--;
            if (_revoked)
            {
                Monitor.Pulse(_gate);
            }
        }
    }

    /// <summary>An attempt to read a buffer. If it's allowed, <see cref="Revoke"/> waits until it's disposed.</summary>
    /// <param name="loan">Null for a buffer that isn't lent, and can always be read.</param>
    public readonly struct Reading(Loan? loan) : IDisposable
    {
        public bool IsAllowed { get; } = loan?.TryAddReader() ?? true;

        public void Dispose()
        {
            if (IsAllowed)
            {
                loan?.RemoveReader();
            }
        }
    }
}
