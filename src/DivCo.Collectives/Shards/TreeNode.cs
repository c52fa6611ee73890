using System.Numerics;

namespace DivCo.Collectives.Shards;

/// <summary>
/// A node of the reduction tree, whose leaves are the shards. The node covers the leaves from <paramref name="Start"/> to <c>Start + Size - 1</c>.
/// </summary>
/// <param name="Start">The first leaf: a multiple of <paramref name="Size"/>.</param>
/// <param name="Size">Number of leaves: a power of two.</param>
public readonly record struct TreeNode(int Start, int Size)
{
    public static TreeNode Leaf(int shard) => new(shard, 1);

    /// <summary>Returns the root of the tree. The tree has as many leaves as there are shards, rounded up to a power of two.</summary>
    public static TreeNode Root(int shards) => new(0, (int)BitOperations.RoundUpToPowerOf2((uint)shards));

    public bool IsLeft => (Start & Size) == 0;

    public TreeNode Sibling => new(Start ^ Size, Size);

    public TreeNode Parent => new(Start & ~Size, Size * 2);

    public override string ToString() => Size == 1 ? $"shard {Start}" : $"shards {Start} to {Start + Size - 1}";
}
