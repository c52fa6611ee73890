using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Tests;

internal static class LeafReduction
{
    /// <summary>Runs one all-reduce, to which this rank contributes the buffers of its own shards. The buffers of absent shards are null.</summary>
    public static float[] AllReduce(this Communicator communicator, Operation operation, float[]?[] leaves, int length)
    {
        var tree = new ReductionTree<float[]>((left, right) => [.. left.Zip(right, (one, other) => one + other)]);
        var range = ShardRanges.For(leaves.Length, communicator.Size, communicator.Rank);
        for (var shard = range.Start; shard < range.End; shard++)
        {
            tree.Put(TreeNode.Leaf(shard), leaves[shard]);
        }

        var result = new float[length];
        communicator.AllReduce(
            operation,
            [.. tree.Nodes.Select(node => (node.Node, node.Sum.AsMemory()))],
            leaves.Length,
            result
        );
        return result;
    }
}
