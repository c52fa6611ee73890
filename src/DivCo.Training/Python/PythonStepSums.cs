using System.Buffers;
using System.Numerics;
using DivCo.Collectives.Shards;
using DivCo.Training.Children;

namespace DivCo.Training.Python;

/// <summary>
/// The numbered vectors in which a child adds up its shards. It leaves the sum of its first node of the tree in slot 0, that of the second in slot
/// 1, and so on. The workers' total comes back in slot 0.
/// </summary>
internal sealed class PythonStepSums : IDisposable
{
    private readonly Dictionary<int, IMemoryOwner<float>> _mapped = [];

    /// <param name="length">Number of elements in the longest sum.</param>
    public PythonStepSums(long length, int shards)
    {
        var page = Environment.SystemPageSize / sizeof(float);
        SlotLength = (int)((length + page - 1) / page * page);

        // A rank has at most two nodes on each level of the tree, and needs one slot for each level while it adds them up.
        var slots = 3 * (BitOperations.Log2((uint)shards) + 1);
        File = new SharedFile((long)slots * SlotLength * sizeof(float));
    }

    public SharedFile File { get; }

    /// <summary>Number of elements in a slot.</summary>
    public int SlotLength { get; }

    /// <summary>Returns the order in which a child adds the shards of a node, as nested pairs such as [[0, 1], [2, 3]].</summary>
    public static SumOrder ToPairs(TreeNode node)
    {
        var half = node.Size / 2;
        return half == 0
            ? new SumOrder.Leaf(node.Start)
            : new SumOrder.Pair(ToPairs(new(node.Start, half)), ToPairs(new(node.Start + half, half)));
    }

    /// <summary>Returns the order in which a child adds all shards of a trial. Unless their number is a power of two, they fill several nodes.</summary>
    public static SumOrder Join(ReadOnlySpan<TreeNode> nodes) =>
        nodes is [var only] ? ToPairs(only) : new SumOrder.Pair(ToPairs(nodes[0]), Join(nodes[1..]));

    /// <summary>Returns the first elements of a slot.</summary>
    public Memory<float> Get(int slot, long length)
    {
        if (!_mapped.TryGetValue(slot, out var mapped))
        {
            _mapped[slot] = mapped = File.Map((long)slot * SlotLength * sizeof(float), SlotLength);
        }

        return mapped.Memory[..(int)length];
    }

    public void Dispose()
    {
        foreach (var mapped in _mapped.Values)
        {
            mapped.Dispose();
        }

        File.Dispose();
    }
}
