using System.Runtime.InteropServices;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Exchange.V1;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives;

/// <summary>One gather, which copies numbered buffers from the ranks that own them to the ranks that read them.</summary>
internal sealed class Gather<T>(PeerChannel channel)
    where T : unmanaged
{
    private readonly Dictionary<int, (int Owner, int[] Readers, T[] Values)> _buffers = [];

    /// <summary>Adds a buffer that this rank owns or reads. All its readers must add it with the same number, owner and length.</summary>
    /// <param name="own">The values, if this rank is the owner.</param>
    /// <exception cref="ArgumentException">This rank is the owner, and its values are missing or have another length.</exception>
    public void Add(int number, int owner, int[] readers, int length, T[]? own)
    {
        if (owner == channel.Rank && own?.Length != length)
        {
            throw new ArgumentException(
                $"own: expected {length} elements in buffer {number}, found {own?.Length ?? 0}.",
                nameof(own)
            );
        }

        _buffers.Add(number, (owner, readers, owner == channel.Rank ? own! : new T[length]));
    }

    /// <returns>The values of all buffers, by number.</returns>
    public Dictionary<int, T[]> Run()
    {
        foreach (var (number, (owner, readers, values)) in _buffers)
        {
            if (owner == channel.Rank)
            {
                Send(number, values, Array.FindAll(readers, rank => rank != owner));
            }
            else
            {
                channel.Expect(owner, CountPieces(values));
            }
        }

        while (channel.IsWaiting)
        {
            var (from, message) = channel.Receive();
            var piece = FindPlace(from, message);
            channel.Accept(from, message);
            message.Payload!.Bytes.CopyTo(piece);
            message.Payload.Release();
        }

        return _buffers.ToDictionary(buffer => buffer.Key, buffer => buffer.Value.Values);
    }

    private static int CountPieces(T[] values) =>
        (MemoryMarshal.AsBytes(values.AsSpan()).Length + Payload.MaxBytes - 1) / Payload.MaxBytes;

    private static Span<byte> PieceOf(T[] values, int piece)
    {
        var rest = MemoryMarshal.AsBytes(values.AsSpan())[(piece * Payload.MaxBytes)..];
        return rest[..Math.Min(Payload.MaxBytes, rest.Length)];
    }

    private void Send(int number, T[] values, int[] peers)
    {
        for (var piece = 0; peers.Length > 0 && piece < CountPieces(values); piece++)
        {
            var payload = Payload.CopyOf(PieceOf(values, piece));
            payload.AddReferences(peers.Length - 1);
            var message = channel.CreateMessage(MessageKind.Piece, piece, TreeNode.Leaf(number), payload);
            Array.ForEach(peers, peer => channel.Send(peer, message));
        }
    }

    /// <summary>Validates a message, and returns the memory for its payload.</summary>
    private Span<byte> FindPlace(int from, PeerMessage message)
    {
        var number = message.Node.Start;
        var piece = message.Chunk;
        if (
            message is not { Kind: MessageKind.Piece, Node.Size: 1 }
            || !_buffers.TryGetValue(number, out var buffer)
            || buffer.Owner != from
            || (uint)piece >= (uint)CountPieces(buffer.Values)
        )
        {
            throw channel.FailPeer(
                from,
                $"it sent {message.Kind} {piece} of buffer {number}, which is not expected from it"
            );
        }

        var place = PieceOf(buffer.Values, piece);
        return message.Payload?.Length == place.Length
            ? place
            : throw channel.FailPeer(
                from,
                $"it sent {message.Payload?.Length ?? 0} bytes for piece {piece} of buffer {number}, expected {place.Length}"
            );
    }
}
