using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives;

/// <summary>An all-gather for bytes: each rank sends its record, a sequence of bytes, to all others.</summary>
internal sealed class RecordGather(PeerChannel channel, Func<int, int> lengthOf)
{
    /// <summary>The maximum size of a record. It limits the buffers that are allocated before the peers' records arrive.</summary>
    private const int MaxLength = 1 << 27;

    public void Check(ReadOnlySpan<byte> own)
    {
        if (own.Length != LengthOf(channel.Rank))
        {
            throw new ArgumentException(
                $"own: expected {LengthOf(channel.Rank)} bytes, as returned by lengthOf, found {own.Length}.",
                nameof(own)
            );
        }
    }

    public byte[][] Run(ReadOnlySpan<byte> own)
    {
        var records = new byte[channel.Size][];
        for (var rank = 0; rank < records.Length; rank++)
        {
            records[rank] = rank == channel.Rank ? own.ToArray() : new byte[LengthOf(rank)];
            if (rank != channel.Rank)
            {
                channel.Expect(rank, PiecesOf(records[rank].Length));
            }
        }

        Send(own);
        while (channel.IsWaiting)
        {
            var (from, message) = channel.Receive();
            var piece = Check(from, message, records[from]);
            channel.Accept(from, message);
            message.Payload!.Bytes.CopyTo(piece);
            message.Payload.Release();
        }

        return records;
    }

    private static int PiecesOf(int length) => (length + Payload.MaxBytes - 1) / Payload.MaxBytes;

    private static Span<byte> PieceOf(byte[] record, int piece)
    {
        var start = piece * Payload.MaxBytes;
        return record.AsSpan(start, Math.Min(Payload.MaxBytes, record.Length - start));
    }

    private void Send(ReadOnlySpan<byte> own)
    {
        if (channel.Size == 1)
        {
            return;
        }

        for (var piece = 0; piece < PiecesOf(own.Length); piece++)
        {
            var start = piece * Payload.MaxBytes;
            var payload = Payload.CopyOf(own.Slice(start, Math.Min(Payload.MaxBytes, own.Length - start)));
            payload.AddReferences(channel.Size - 2);
            var message = channel.CreateMessage(
                MessageKind.Record,
                piece,
                TreeNode.Leaf(channel.Rank),
                ElementType.None,
                payload
            );
            for (var rank = 0; rank < channel.Size; rank++)
            {
                if (rank != channel.Rank)
                {
                    channel.Send(rank, message);
                }
            }
        }
    }

    private int LengthOf(int rank)
    {
        var length = lengthOf(rank);
        return length is >= 0 and <= MaxLength
            ? length
            : throw new ArgumentException($"lengthOf: {length} bytes for rank {rank}; allowed: 0 to {MaxLength}.");
    }

    private Span<byte> Check(int from, PeerMessage message, byte[] record)
    {
        if (
            message.Kind != MessageKind.Record
            || message.Node != TreeNode.Leaf(from)
            || message.Chunk < 0
            || message.Chunk >= PiecesOf(record.Length)
        )
        {
            throw channel.FailPeer(
                from,
                $"it sent {message.Kind} of piece {message.Chunk}, which is not expected from it; its record has {record.Length} bytes"
            );
        }

        var piece = PieceOf(record, message.Chunk);
        return message.Payload?.Length == piece.Length
            ? piece
            : throw channel.FailPeer(
                from,
                $"it sent {message.Payload?.Length ?? 0} bytes for piece {message.Chunk} of its record, expected {piece.Length}"
            );
    }
}
