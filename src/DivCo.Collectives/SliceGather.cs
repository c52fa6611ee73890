using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives;

/// <summary>
/// The collective that exchanges features (rows of numbers, one for each image), which the contrastive loss compares. A slice is a part of the batch.
/// Each rank sends the rows of its shards to the ranks that need all rows of the slice.
/// </summary>
internal sealed class SliceGather(PeerChannel channel, ShardGrid grid, Func<int, int> lengthOf)
{
    private const int PieceLength = Payload.MaxBytes / sizeof(float);

    /// <summary>
    /// The maximum number of elements in the feature rows of one shard. It limits the buffers that are allocated before the peers' rows arrive.
    /// </summary>
    private const int MaxLength = 1 << 28;

    private readonly ShardRange _own = ShardRanges.For(grid.Count, channel.Size, channel.Rank);

    public void Check(IReadOnlyDictionary<int, float[]> ownRows)
    {
        if (ownRows.Count != _own.Count || ownRows.Keys.Any(shard => !_own.Contains(shard)))
        {
            throw new ArgumentException(
                $"ownRows: expected {_own} for rank {channel.Rank} of {channel.Size}, found shards {string.Join(", ", ownRows.Keys.Order())}.",
                nameof(ownRows)
            );
        }

        foreach (var (shard, rows) in ownRows)
        {
            if (rows.Length != LengthOf(shard))
            {
                throw new ArgumentException(
                    $"ownRows: expected {LengthOf(shard)} elements for shard {shard}, as returned by lengthOf, found {rows.Length}.",
                    nameof(ownRows)
                );
            }
        }
    }

    /// <summary>Exchanges feature rows among the ranks that hold shards of the same slice.</summary>
    public IReadOnlyDictionary<int, float[]> Run(IReadOnlyDictionary<int, float[]> ownRows)
    {
        var slices =
            _own.Count == 0
                ? []
                : Enumerable.Range(grid.SliceOf(_own.Start), grid.SliceOf(_own.End - 1) - grid.SliceOf(_own.Start) + 1);
        var rows = new Dictionary<int, float[]>(ownRows);
        foreach (var slice in slices)
        {
            ExpectOthersOf(slice, rows);
            SendOwnOf(slice, ownRows);
        }

        while (channel.IsWaiting)
        {
            var (from, message) = channel.Receive();
            Check(from, message, rows);
            channel.Accept(from, message);
            message.Payload!.As<float>().CopyTo(rows[message.Node.Start].AsSpan(message.Chunk * PieceLength));
            message.Payload.Release();
        }

        return rows;
    }

    private static int PiecesOf(int length) => (length + PieceLength - 1) / PieceLength;

    private int OwnerOf(int shard) => ShardRanges.OwnerOf(grid.Count, channel.Size, shard);

    private int LengthOf(int shard)
    {
        var length = lengthOf(shard);
        return length is >= 0 and <= MaxLength
            ? length
            : throw new ArgumentException($"lengthOf: {length} elements for shard {shard}; allowed: 0 to {MaxLength}.");
    }

    private void ExpectOthersOf(int slice, Dictionary<int, float[]> rows)
    {
        var shards = grid.Slice(slice);
        for (var shard = shards.Start; shard < shards.End; shard++)
        {
            if (!_own.Contains(shard))
            {
                var length = LengthOf(shard);
                rows.Add(shard, new float[length]);
                channel.Expect(OwnerOf(shard), PiecesOf(length));
            }
        }
    }

    private int[] HoldersOf(int slice)
    {
        var shards = grid.Slice(slice);
        var first = OwnerOf(shards.Start);
        return [.. Enumerable.Range(first, OwnerOf(shards.End - 1) - first + 1)];
    }

    private void SendOwnOf(int slice, IReadOnlyDictionary<int, float[]> ownRows)
    {
        var shards = grid.Slice(slice);
        var peers = HoldersOf(slice).Where(rank => rank != channel.Rank).ToArray();
        if (peers.Length == 0)
        {
            return;
        }

        for (var shard = Math.Max(shards.Start, _own.Start); shard < Math.Min(shards.End, _own.End); shard++)
        {
            for (var piece = 0; piece < PiecesOf(ownRows[shard].Length); piece++)
            {
                var payload = Payload.CopyOf<float>(PieceOf(ownRows[shard], piece));
                var message = channel.CreateMessage(
                    MessageKind.Rows,
                    piece,
                    TreeNode.Leaf(shard),
                    ElementType.Float32,
                    payload
                );
                payload.AddReferences(peers.Length - 1);
                foreach (var peer in peers)
                {
                    channel.Send(peer, message);
                }
            }
        }
    }

    private static Span<float> PieceOf(float[] rows, int piece)
    {
        var start = piece * PieceLength;
        return rows.AsSpan(start, Math.Min(PieceLength, rows.Length - start));
    }

    private void Check(int from, PeerMessage message, Dictionary<int, float[]> rows)
    {
        var shard = message.Node.Start;
        if (
            message.Kind != MessageKind.Rows
            || message.Node.Size != 1
            || _own.Contains(shard)
            || !rows.TryGetValue(shard, out var expected)
            || OwnerOf(shard) != from
        )
        {
            throw channel.FailPeer(
                from,
                $"it sent {message.Kind} of {message.Node}, which is not expected from it in the slices that rank {channel.Rank} reads"
            );
        }

        if (message.Chunk < 0 || message.Chunk >= PiecesOf(expected.Length))
        {
            throw channel.FailPeer(
                from,
                $"it sent piece {message.Chunk} of the rows of shard {shard}, which have {PiecesOf(expected.Length)} pieces"
            );
        }

        var bytes = PieceOf(expected, message.Chunk).Length * sizeof(float);
        if (message.Element != ElementType.Float32 || message.Payload?.Length != bytes)
        {
            throw channel.FailPeer(
                from,
                $"it sent {message.Payload?.Length ?? 0} bytes of {message.Element} for piece {message.Chunk} of shard {shard}, expected {bytes} of Float32"
            );
        }
    }
}
