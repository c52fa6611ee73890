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
    public abstract bool IsWritable { get; }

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
    public static LentPayload Lend<T>(T[] buffer, Range part, Loan loan)
        where T : unmanaged
    {
        var (start, count) = part.GetOffsetAndLength(buffer.Length);
        return new LentPayload(buffer, (nint)start * Unsafe.SizeOf<T>(), count * Unsafe.SizeOf<T>(), loan);
    }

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

        public override bool IsWritable => true;

        public override Span<byte> Bytes => _block.AsSpan(0, Length);

        protected override void Free() => _pool.Return(_block);
    }
}

/// <summary>A payload in a buffer that a rank of this process lends.</summary>
/// <param name="buffer">An array of numbers.</param>
/// <param name="offset">Offset of the payload in the buffer, in bytes.</param>
internal sealed class LentPayload(Array buffer, nint offset, int length, Loan loan) : Payload(length)
{
    /// <summary>Permission to read the buffer.</summary>
    public Loan Loan => loan;

    public override bool IsWritable => false;

    public override Span<byte> Bytes =>
        MemoryMarshal.CreateSpan(
            ref Unsafe.AddByteOffset(ref MemoryMarshal.GetArrayDataReference(buffer), offset),
            Length
        );

    protected override void Free() { }
}

/// <summary>
/// Permission for peers to read a rank's buffers during a collective, which saves a copy. When a collective succeeds,
/// all peers have finished reading. If the collective fails, the rank revokes the permission before it overwrites its
/// buffers. So readers must check <see cref="IsRevoked"/> after reading, and discard the data if it's true.
/// </summary>
/// <param name="lender">The rank whose buffers are read.</param>
internal sealed class Loan(int lender)
{
    private readonly Lock _gate = new();
    private volatile bool _revoked;

    public int Lender => lender;

    public bool IsRevoked
    {
        get
        {
            // Full fence: finish reading the buffer before checking whether the permission was revoked.
            Interlocked.MemoryBarrier();
            return _revoked;
        }
    }

    /// <summary>
    /// Revokes the permission. First waits for readers that called <see cref="BlockRevocation"/>. Call this before overwriting the buffers.
    /// </summary>
    public void Revoke()
    {
        lock (_gate)
        {
            _revoked = true;
        }
    }

    /// <summary>Makes <see cref="Revoke"/> wait until the result is disposed.</summary>
    public Lock.Scope BlockRevocation() => _gate.EnterScope();
}
