using System.Numerics;
using System.Numerics.Tensors;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives;

/// <summary>
/// A reduce operation: a single rank receives the sum of a part of the buffer over all ranks. The sum is computed along the same tree as in an
/// all-reduce, so it has the same bits.
/// </summary>
/// <param name="start">Index of the part's first element.</param>
/// <param name="length">Number of elements. They must fit into one message.</param>
/// <param name="root">The rank that receives the sum.</param>
internal sealed class RootedReduce<T>(
    PeerChannel channel,
    Operation operation,
    int totalShards,
    int start,
    int length,
    int root
)
    where T : unmanaged, INumber<T>
{
    private readonly TreeNode[][] _nodesOfRanks = channel.NodesOfRanks(totalShards);

    public T[]? Run(IReadOnlyList<(TreeNode Node, T[]? Sum)> own)
    {
        if (channel.Rank == root)
        {
            return Sum(own);
        }

        foreach (var (node, sum) in own)
        {
            var part = sum is null ? null : Payload.CopyOf<T>(sum.AsSpan(start, length));
            channel.Send(root, channel.CreateMessage(MessageKind.Contribution, 0, node, Element.TypeOf<T>(), part));
        }

        return null;
    }

    private static T[] Add(T[] left, T[] right)
    {
        TensorPrimitives.Add<T>(left, right, left);
        return left;
    }

    private T[] Sum(IReadOnlyList<(TreeNode Node, T[]? Sum)> own)
    {
        var tree = new ReductionTree<T[]>(Add);
        tree.PutAbsent(ReductionTree.Padding(totalShards));
        foreach (var (node, sum) in own)
        {
            tree.Put(node, sum?.AsSpan(start, length).ToArray());
        }

        for (var rank = 0; rank < channel.Size; rank++)
        {
            if (rank != root)
            {
                channel.Expect(rank, _nodesOfRanks[rank].Length);
            }
        }

        while (channel.IsWaiting)
        {
            var (from, message) = channel.Receive();
            Check(from, message);
            channel.Accept(from, message);
            tree.Put(message.Node, message.Payload?.As<T>().ToArray());
            message.Payload?.Release();
        }

        return tree.IsFinished(TreeNode.Root(totalShards), out var total) && total is not null
            ? total
            : throw new InvalidOperationException(
                $"{operation}: no shard of any rank contributed, so there is no sum."
            );
    }

    private void Check(int from, PeerMessage message)
    {
        if (
            message.Kind != MessageKind.Contribution
            || message.Chunk != 0
            || !_nodesOfRanks[from].Contains(message.Node)
        )
        {
            throw channel.FailPeer(
                from,
                $"it sent {message.Kind} of chunk {message.Chunk}, {message.Node}, which is not expected from it in a sum of {totalShards} shards"
            );
        }

        var bytes = length * Element.SizeOf<T>();
        if (message.Element != Element.TypeOf<T>() || (message.Payload is { } payload && payload.Length != bytes))
        {
            throw channel.FailPeer(
                from,
                $"it sent {message.Payload?.Length ?? 0} bytes of {message.Element}, expected {bytes} of {Element.TypeOf<T>()}"
            );
        }
    }
}
