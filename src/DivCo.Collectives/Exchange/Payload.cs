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
