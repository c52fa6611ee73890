using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.CompilerServices;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Exchange.V1;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives;

/// <summary>
/// One all-reduce, which sums a buffer over all ranks. The buffer is divided into chunks, each owned by one rank. The ranks of each process first add
/// up their sums of a chunk, as far as the reduction tree allows. The owner adds the sums of the processes, and sends the total once to each process:
/// see <see cref="ChunkPath"/>. If all processes have the same number of shards, and that number is a power of two, they send each other no more bytes
/// than a ring all-reduce would.
/// </summary>
internal sealed class AllReduce<T>
    where T : unmanaged, INumber<T>
{
    /// <summary>
    /// Maximum number of chunks in flight, counted from the first unfinished one: 16 MiB.
    /// That keeps the connections busy, and bounds the memory of the messages.
    /// </summary>
    private const int Window = 64;

    private readonly PeerChannel _channel;
    private readonly int _totalShards;
    private readonly SumProgress? _progress;
    private readonly ChunkLayout _layout;
    private readonly ChunkPath[] _paths;
    private readonly Loan _loan;
    private readonly Dictionary<int, OpenSum> _openSums = [];
    private readonly HashSet<int> _finishedEarly = [];
    private int _firstUnfinished;
    private bool _nothingContributed;

    /// <param name="channel">The channel, on which the operation has begun.</param>
    /// <param name="ranks">The ranks that take part, in order, each with the shards whose sums it has.</param>
    public AllReduce(
        PeerChannel channel,
        int totalShards,
        int length,
        IReadOnlyList<(int Rank, ShardRange Shards)> ranks,
        SumProgress? progress = null
    )
    {
        _channel = channel;
        _totalShards = totalShards;
        _progress = progress;
        _layout = new(length, Unsafe.SizeOf<T>(), ranks.Count);
        _loan = new(channel.Rank);
        var groups = channel.Quorum.GroupByProcess(ranks.Select(each => each.Rank));
        _paths = ChunkPath.ForRank(channel.Rank, groups, ranks.ToDictionary(), _layout.Count);
    }

    private TreeNode Root => TreeNode.Root(_totalShards);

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
        // 1. Count the messages to expect: for each chunk, the sums of its sources, and the total from its target.
        foreach (var path in _paths)
        {
            foreach (var (source, nodes) in path.Sources)
            {
                _channel.Expect(source, nodes.Length);
            }

            if (path.Target is { } target)
            {
                _channel.Expect(target, 1);
            }
        }

        _channel.Kill?.TriggerAt(_channel.Device, _channel.Operation, KillPhase.BeforeSend);

        // 2. Put this rank's sums into each chunk, and process incoming messages in between. All ranks handle the chunks
        // in the same order. So no rank waits forever: the others have already put their sums into the first unfinished chunk.
        for (var chunk = 0; chunk < _layout.Count; chunk++)
        {
            while (
                _channel.IsWaiting
                && (chunk - _firstUnfinished >= Window ? _channel.Receive() : _channel.TryReceive()) is { } received
            )
            {
                HandleMessage(received.From, received.Message, result);
            }

            var range = _layout.RangeOf(chunk);
            _progress?.Needed(range.End.Value);
            var open = SumOf(chunk);
            foreach (var (node, sum) in own)
            {
                open.Tree.Put(node, sum.IsEmpty ? null : Payload.Lend(sum[range], _loan));
            }

            open.HasOwn = true;
            SendIfComplete(chunk, result);
        }

        // 3. Process the remaining messages in any order; the tree determines the order of the additions.
        while (_channel.IsWaiting)
        {
            var (from, message) = _channel.Receive();
            HandleMessage(from, message, result);
        }

        if (_nothingContributed)
        {
            throw new InvalidOperationException(
                $"{_channel.Operation}: no shard of any rank contributed, so there is no sum."
            );
        }
    }

    private void HandleMessage(int from, PeerMessage message, Span<T> result)
    {
        Check(from, message);
        _channel.Accept(from, message);
        _channel.Kill?.TriggerAt(_channel.Device, _channel.Operation, KillPhase.AfterFirstChunk);
        if (message.Kind == MessageKind.Contribution)
        {
            var open = SumOf(message.Chunk);
            open.Tree.Put(message.Node, message.Payload);
            open.MissingNodes--;
            SendIfComplete(message.Chunk, result);
        }
        else
        {
            Publish(message.Chunk, message.Payload, result);
        }
    }

    private OpenSum SumOf(int chunk)
    {
        if (!_openSums.TryGetValue(chunk, out var open))
        {
            open = new(new(Add)) { MissingNodes = _paths[chunk].Sources.Values.Sum(nodes => nodes.Length) };
            _openSums.Add(chunk, open);
        }

        return open;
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
            : throw _channel.FailPeer(payload.Loan!.Lender, "it failed before its sums were read");
    }

    /// <summary>Passes a chunk on, once it has the sums of this rank and of all its sources.</summary>
    private void SendIfComplete(int chunk, Span<T> result)
    {
        if (_openSums[chunk] is not { HasOwn: true, MissingNodes: 0, Tree: var tree })
        {
            return;
        }

        _openSums.Remove(chunk);
        if (_paths[chunk].Target is { } target)
        {
            // A sum may still be a neighbour's buffer. That loan lasts until the neighbour has the total, or fails.
            foreach (var (node, sum) in tree.Nodes)
            {
                _channel.Send(target, _channel.CreateMessage(MessageKind.Contribution, chunk, node, sum));
            }
        }
        else
        {
            tree.PutAbsent(ReductionTree.Padding(_totalShards));
            Publish(chunk, tree.Nodes.Single().Sum, result);
        }
    }

    /// <summary>Sends the total of a chunk to this rank's sources, and writes it into the result.</summary>
    private void Publish(int chunk, Payload? total, Span<T> result)
    {
        var sources = _paths[chunk].Sources;
        if (total is not null && sources.Count > 0)
        {
            total = EnsureOwned(total);
            total.AddReferences(sources.Count);
        }

        var message = _channel.CreateMessage(MessageKind.Result, chunk, Root, total);
        foreach (var source in sources.Keys)
        {
            _channel.Send(source, message);
        }

        Write(chunk, total, result);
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
            _progress?.Finished(_layout.RangeOf(_firstUnfinished).End.Value);
            _channel.RestartTimeout();
            _firstUnfinished++;
        }
    }

    /// <summary>Validates a message: kind, chunk, node and length must be what this rank expects from the peer.</summary>
    private void Check(int from, PeerMessage message)
    {
        var path = _paths.ElementAtOrDefault(message.Chunk);
        var expected = message.Kind switch
        {
            MessageKind.Contribution => path?.Sources.GetValueOrDefault(from)?.Contains(message.Node) == true,
            MessageKind.Result => path?.Target == from && message.Node == Root,
            MessageKind.Hello
            or MessageKind.Heartbeat
            or MessageKind.Piece
            or MessageKind.Leave
            or MessageKind.Object
            or MessageKind.Progress
            or MessageKind.Unspecified => false,
            _ => false, // a kind of a newer server
        };
        if (!expected)
        {
            throw _channel.FailPeer(
                from,
                $"it sent {message.Kind} of chunk {message.Chunk}, {message.Node}, which is not expected from it in a sum of {_totalShards} shards"
            );
        }

        var bytes = _layout.LengthOf(message.Chunk) * Unsafe.SizeOf<T>();
        if (message.Payload is { } payload && payload.Length != bytes)
        {
            throw _channel.FailPeer(
                from,
                $"it sent {payload.Length} bytes for chunk {message.Chunk}, expected {bytes}"
            );
        }
    }

    /// <summary>The sums of a chunk that this rank has received, but not yet passed on.</summary>
    private sealed class OpenSum(ReductionTree<Payload> tree)
    {
        public ReductionTree<Payload> Tree => tree;

        public bool HasOwn { get; set; }

        /// <summary>Number of sums that the sources have yet to send.</summary>
        public int MissingNodes { get; set; }
    }
}
