using System.Numerics;

namespace DivCo.Collectives.Shards;

/// <summary>Divides ranges of shards into nodes of the reduction tree (see <see cref="TreeNode"/>).</summary>
public static class ReductionTree
{
    /// <summary>
    /// Returns the fewest nodes that together cover the shards in [start, end), in order. For n > 1 shards, that's at most 2 log2 n nodes.
    /// </summary>
    public static TreeNode[] Decompose(int start, int end)
    {
        var nodes = new List<TreeNode>();
        while (start < end)
        {
            var fits = 1 << BitOperations.Log2((uint)(end - start));
            var aligned = start == 0 ? fits : start & -start;
            var node = new TreeNode(start, Math.Min(aligned, fits));
            nodes.Add(node);
            start += node.Size;
        }

        return [.. nodes];
    }

    public static TreeNode[] Decompose(ShardRange range) => Decompose(range.Start, range.End);

    /// <summary>
    /// Returns the nodes that cover the leaves without a shard. The tree's number of leaves is a power of two, so it can have
    /// more leaves than shards.
    /// </summary>
    public static TreeNode[] Padding(int shards) => Decompose(shards, TreeNode.Root(shards).Size);
}

/// <summary>
/// Adds the sums of all shards along a binary tree. Floating-point addition isn't associative, but the tree decides which sums are
/// added. So the result has the same bits, whatever order the sums arrive in. Two siblings are added, left + right, as soon as both
/// are there. If one of them is absent (null), the other one moves up unchanged, because adding 0.0 would turn -0.0 into +0.0.
/// </summary>
/// <param name="add">Adds two sums, left and right. May overwrite either of them and return it.</param>
public sealed class ReductionTree<TSum>(Func<TSum, TSum, TSum> add)
    where TSum : class
{
    private readonly List<(TreeNode Node, TSum? Sum)> _nodes = [];

    /// <summary>The sums whose siblings haven't arrived yet.</summary>
    public IReadOnlyList<(TreeNode Node, TSum? Sum)> Nodes => _nodes;

    public void Put(TreeNode node, TSum? sum)
    {
        while (TryTake(node.Sibling, out var sibling))
        {
            var (left, right) = node.IsLeft ? (sum, sibling) : (sibling, sum);
            sum = left is not null && right is not null ? add(left, right) : left ?? right;
            node = node.Parent;
        }

        _nodes.Add((node, sum));
    }

    /// <summary>Marks nodes whose shards contribute nothing.</summary>
    public void PutAbsent(ReadOnlySpan<TreeNode> nodes)
    {
        foreach (var node in nodes)
        {
            Put(node, null);
        }
    }

    /// <summary>
    /// Returns true if the sum at <paramref name="root"/> is complete. The sum is null if no leaf contributed, or if it isn't complete.
    /// </summary>
    public bool IsFinished(TreeNode root, out TSum? sum)
    {
        var finished = _nodes.Count == 1 && _nodes[0].Node == root;
        sum = finished ? _nodes[0].Sum : null;
        return finished;
    }

    /// <summary>Returns the sum over all shards. Each shard must have been added on this rank, alone or as part of a node.</summary>
    /// <param name="shards">Total number of shards.</param>
    /// <exception cref="InvalidOperationException">No shard contributed, or some are missing.</exception>
    public TSum Root(int shards)
    {
        PutAbsent(ReductionTree.Padding(shards));
        return IsFinished(TreeNode.Root(shards), out var sum) && sum is not null
            ? sum
            : throw new InvalidOperationException(
                $"The sum over {shards} shards is incomplete or empty; found {string.Join(", ", _nodes.Select(node => node.Node))}."
            );
    }

    private bool TryTake(TreeNode node, out TSum? sum)
    {
        for (var i = _nodes.Count - 1; i >= 0; i--)
        {
            if (_nodes[i].Node == node)
            {
                sum = _nodes[i].Sum;
                _nodes.RemoveAt(i);
                return true;
            }
        }

        sum = null;
        return false;
    }
}
