using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Protocol.Exchange.V1;

namespace DivCo.Collectives;

/// <summary>
/// One all-reduce, which sums a buffer over all ranks. The buffer is divided into chunks, each owned by one rank. Every rank sends its
/// partial sums of a chunk to the owner. The owner adds them along the reduction tree and sends the result to all ranks. So the data makes
/// two hops. If all ranks have the same number of shards, and that number is a power of two, this sends no more bytes than a ring all-reduce.
/// </summary>
/// <param name="ranks">The ranks that take part, each with the shards whose sums it has.</param>
internal sealed class AllReduce<T>(
    PeerChannel channel,
    Operation operation,
    int totalShards,
    int length,
    IReadOnlyList<(int Rank, ShardRange Shards)> ranks,
    SumProgress? progress = null
)
    where T : unmanaged, INumber<T>
{
    /// <summary>
    /// Maximum number of chunks in flight, counted from the first unfinished one: 16 MiB.
    /// That keeps the connections busy, and bounds the memory of the messages.
    /// </summary>
    private const int Window = 64;

    private readonly ChunkLayout _layout = new(length, Unsafe.SizeOf<T>(), ranks.Count);
    private readonly TreeNode _root = TreeNode.Root(totalShards);
    private readonly TreeNode[] _padding = ReductionTree.Padding(totalShards);
    private readonly Dictionary<int, TreeNode[]> _nodesOfRanks = ranks.ToDictionary(
        each => each.Rank,
        each => ReductionTree.Decompose(each.Shards)
    );
    private readonly Dictionary<int, ReductionTree<Payload>> _ownChunks = [];
    private readonly Loan _loan = new(channel.Rank);
    private readonly HashSet<int> _finishedEarly = [];
    private int _firstUnfinished;
    private bool _nothingContributed;

    public void Run(IReadOnlyList<(TreeNode Node, Memory<T> Sum)> own, Span<T> result)
    {
        try
        {
            Exchange(own, result);
        }
        finally
        {
            _loan.Revoke();
        }
    }

    private void Exchange(IReadOnlyList<(TreeNode Node, Memory<T> Sum)> own, Span<T> result)
    {
        // 1. Count the messages to expect: partial sums of this rank's chunks, and the results of all other chunks.
        var mine = channel.Rank;
        var owned = _layout.OwnedBy(ranks.TakeWhile(each => each.Rank != mine).Count());
        foreach (var (place, (rank, _)) in ranks.Index())
        {
            if (rank != mine)
            {
                channel.Expect(rank, (owned * _nodesOfRanks[rank].Length) + _layout.OwnedBy(place));
            }
        }

        channel.Kill?.TriggerAt(channel.Device, operation, KillPhase.BeforeSend);

        // 2. Send this rank's partial sums to the owners of the chunks, or add them to its own chunks.
        // Process incoming messages in between. All ranks handle the chunks in the same order. So no
        // rank waits forever: the others have already sent their parts of the first unfinished chunk.
        for (var chunk = 0; chunk < _layout.Count; chunk++)
        {
            while (
                channel.IsWaiting
                && (chunk - _firstUnfinished >= Window ? channel.Receive() : channel.TryReceive()) is { } received
            )
            {
                HandleMessage(received.From, received.Message, result);
            }

            var range = _layout.RangeOf(chunk);
            progress?.Needed(range.End.Value);
            var owner = OwnerOf(chunk);
            if (owner == mine)
            {
                TreeOf(chunk);
            }

            foreach (var (node, sum) in own)
            {
                var part = sum.IsEmpty ? null : Payload.Lend(sum[range], _loan);
                if (owner == mine)
                {
                    _ownChunks[chunk].Put(node, part);
                }
                else
                {
                    channel.Send(owner, channel.CreateMessage(MessageKind.Contribution, chunk, node, part));
                }
            }

            // If this rank has no shards, it has nothing to add, and the chunk is finished when the last partial sum arrives.
            if (owner == mine && own.Count > 0)
            {
                PublishIfFinished(chunk, result);
            }
        }

        // 3. Process the remaining messages in any order; the tree determines the order of the additions.
        while (channel.IsWaiting)
        {
            var (from, message) = channel.Receive();
            HandleMessage(from, message, result);
        }

        if (_nothingContributed)
        {
            throw new InvalidOperationException($"{operation}: no shard of any rank contributed, so there is no sum.");
        }
    }

    private void HandleMessage(int from, PeerMessage message, Span<T> result)
    {
        Check(from, message);
        channel.Accept(from, message);
        channel.Kill?.TriggerAt(channel.Device, operation, KillPhase.AfterFirstChunk);
        if (message.Kind == MessageKind.Contribution)
        {
            TreeOf(message.Chunk).Put(message.Node, message.Payload);
            PublishIfFinished(message.Chunk, result);
        }
        else
        {
            Write(message.Chunk, message.Payload, result);
        }
    }

    private int OwnerOf(int chunk) => ranks[_layout.OwnerOf(chunk)].Rank;

    private ReductionTree<Payload> TreeOf(int chunk)
    {
        if (!_ownChunks.TryGetValue(chunk, out var tree))
        {
            tree = new ReductionTree<Payload>(Add);
            tree.PutAbsent(_padding);
            _ownChunks.Add(chunk, tree);
        }

        return tree;
    }

    /// <summary>Returns left + right. Reuses the memory of one of them if this rank may overwrite it.</summary>
    private Payload Add(Payload left, Payload right)
    {
        var sum = (left.IsWritable, right.IsWritable) switch
        {
            (true, _) => left,
            (_, true) => right,
            _ => Payload.Rent(left.Length),
        };
        using var readingLeft = BeginReading(left);
        using var readingRight = BeginReading(right);
        TensorPrimitives.Add<T>(left.As<T>(), right.As<T>(), sum.As<T>());
        if (left != sum)
        {
            left.Release();
        }

        if (right != sum)
        {
            right.Release();
        }

        return sum;
    }

    /// <summary>
    /// Returns the sum in memory that belongs to this rank. If only one rank
    /// contributed, the sum is still in the memory of that rank, so it's copied.
    /// </summary>
    private Payload EnsureOwned(Payload sum)
    {
        if (sum.IsWritable)
        {
            return sum;
        }

        using var reading = BeginReading(sum);
        var own = Payload.CopyOf(sum.Bytes);
        sum.Release();
        return own;
    }

    /// <summary>Keeps a lent buffer valid until the result is disposed. Throws if its lender has failed.</summary>
    private Loan.Reading BeginReading(Payload payload)
    {
        var reading = new Loan.Reading(payload.Loan);
        return reading.IsAllowed
            ? reading
            : throw channel.FailPeer(payload.Loan!.Lender, "it failed before its sums were read");
    }

    private void PublishIfFinished(int chunk, Span<T> result)
    {
        if (!_ownChunks[chunk].IsFinished(_root, out var sum))
        {
            return;
        }

        if (sum is not null && ranks.Count > 1)
        {
            sum = EnsureOwned(sum);
        }

        sum?.AddReferences(ranks.Count - 1);
        var message = channel.CreateMessage(MessageKind.Result, chunk, _root, sum);
        foreach (var (rank, _) in ranks)
        {
            if (rank != channel.Rank)
            {
                channel.Send(rank, message);
            }
        }

        Write(chunk, sum, result);
    }

    private void Write(int chunk, Payload? sum, Span<T> result)
    {
        if (sum is null)
        {
            _nothingContributed = true;
        }
        else
        {
            sum.As<T>().CopyTo(result[_layout.RangeOf(chunk)]);
            sum.Release();
        }

        _finishedEarly.Add(chunk);
        while (_finishedEarly.Remove(_firstUnfinished))
        {
            progress?.Finished(_layout.RangeOf(_firstUnfinished).End.Value);
            channel.RestartTimeout();
            _firstUnfinished++;
        }
    }

    /// <summary>Validates a message: kind, chunk, node and length must be what this rank expects from the peer.</summary>
    private void Check(int from, PeerMessage message)
    {
        var chunkExists = message.Chunk >= 0 && message.Chunk < _layout.Count;
        var expected = message.Kind switch
        {
            MessageKind.Contribution => chunkExists
                && OwnerOf(message.Chunk) == channel.Rank
                && _nodesOfRanks.GetValueOrDefault(from, []).Contains(message.Node),
            MessageKind.Result => chunkExists && OwnerOf(message.Chunk) == from && message.Node == _root,
            _ => false,
        };
        if (!expected)
        {
            throw channel.FailPeer(
                from,
                $"it sent {message.Kind} of chunk {message.Chunk}, {message.Node}, which is not expected from it in a sum of {totalShards} shards"
            );
        }

        var bytes = _layout.LengthOf(message.Chunk) * Unsafe.SizeOf<T>();
        if (message.Payload is { } payload && payload.Length != bytes)
        {
            throw channel.FailPeer(from, $"it sent {payload.Length} bytes for chunk {message.Chunk}, expected {bytes}");
        }
    }
}
