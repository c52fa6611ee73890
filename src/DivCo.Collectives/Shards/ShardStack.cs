using System.Diagnostics.CodeAnalysis;
using System.Numerics;
using System.Numerics.Tensors;

namespace DivCo.Collectives.Shards;

/// <summary>
/// The sums of one rank's shards. Shards are pushed in order. As soon as both halves of a node in the reduction tree are complete, the stack adds
/// them, so it needs few buffers. The remaining sums are the input for <see cref="Communicator.AllReduce{T}"/>. For n shards, the stack needs at most
/// 2 floor(log2 n) + 2 buffers, or floor(log2 n) + 2 if the first of them is shard 0.
/// </summary>
/// <typeparam name="T">float or double.</typeparam>
[SuppressMessage("Naming", "CA1711", Justification = "It is a stack: shards are pushed, and the top two are added.")]
public sealed class ShardStack<T>
    where T : unmanaged, INumber<T>
{
    private readonly Stack<T[]> _free = new();
    private readonly ReductionTree<T[]> _tree;

    /// <param name="length">Number of elements in each buffer.</param>
    /// <exception cref="NotSupportedException">T is neither float nor double.</exception>
    public ShardStack(int length)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(length);
        _ = Element.TypeOf<T>();
        Length = length;
        _tree = new ReductionTree<T[]>(Add);
    }

    /// <summary>Number of elements in each buffer.</summary>
    public int Length { get; }

    /// <summary>The shards pushed since the last <see cref="Clear"/>, including those that contribute nothing.</summary>
    public ShardRange Range { get; private set; }

    /// <summary>The sums of all nodes to which a shard contributed, ordered by first shard. Valid until the next push or clear.</summary>
    public IReadOnlyList<(TreeNode Node, ReadOnlyMemory<T> Sum)> Nodes =>
        [.. _tree.Nodes.Where(n => n.Sum is not null).Select(n => (n.Node, (ReadOnlyMemory<T>)n.Sum))];

    /// <summary>Number of buffers, including free ones.</summary>
    internal int Buffers { get; private set; }

    /// <summary>The sums of all nodes of the range. Null for a node to which no shard contributed.</summary>
    internal IReadOnlyList<(TreeNode Node, T[]? Sum)> AllNodes => _tree.Nodes;

    /// <summary>
    /// Returns a buffer of <see cref="Length"/> elements for one shard, with undefined contents. It is pinned, so native code may write to it through
    /// a pointer. Afterwards, pass the buffer to Push or to <see cref="Return"/>.
    /// </summary>
    public T[] Rent()
    {
        if (_free.TryPop(out var buffer))
        {
            return buffer;
        }

        Buffers++;
        return GC.AllocateUninitializedArray<T>(Length, pinned: true);
    }

    /// <summary>Takes back a rented buffer that won't be pushed.</summary>
    public void Return(T[] buffer)
    {
        CheckLength(buffer);
        _free.Push(buffer);
    }

    /// <summary>Pushes the buffer of the next shard. From now on, the buffer belongs to the stack.</summary>
    /// <exception cref="ArgumentException">The shard doesn't follow the last one, or the buffer's length isn't <see cref="Length"/>.</exception>
    public void Push(int shard, T[] buffer)
    {
        CheckLength(buffer);
        Extend(shard);
        _tree.Put(TreeNode.Leaf(shard), buffer);
    }

    /// <summary>Pushes several shards at once, as a sum that was computed elsewhere. From now on, the sum's buffer belongs to the stack.</summary>
    /// <param name="node">The node of the reduction tree that covers exactly these shards.</param>
    /// <param name="sum">The sum. Null if none of the shards contributes.</param>
    /// <exception cref="ArgumentException">The shards don't follow the last one, or the buffer's length isn't <see cref="Length"/>.</exception>
    public void Push(TreeNode node, T[]? sum)
    {
        if (sum is not null)
        {
            CheckLength(sum);
        }

        Extend(node.Start, node.Size);
        _tree.Put(node, sum);
    }

    /// <summary>Records that the next shard contributes nothing, which isn't the same as contributing zeros.</summary>
    /// <exception cref="ArgumentException">The shard doesn't follow the last one.</exception>
    public void PushAbsent(int shard)
    {
        Extend(shard);
        _tree.Put(TreeNode.Leaf(shard), null);
    }

    /// <summary>Removes all shards and keeps the buffers for the next update.</summary>
    public void Clear()
    {
        foreach (var (_, sum) in _tree.Nodes)
        {
            if (sum is not null)
            {
                _free.Push(sum);
            }
        }

        _tree.Clear();
        Range = default;
    }

    private T[] Add(T[] left, T[] right)
    {
        TensorPrimitives.Add<T>(left, right, left);
        _free.Push(right);
        return left;
    }

    private void Extend(int shard, int count = 1)
    {
        if (shard < 0 || shard >= ShardRanges.MaxShards || (Range.Count > 0 && shard != Range.End))
        {
            var allowed = Range.Count > 0 ? $"{Range.End}" : $"0 to {ShardRanges.MaxShards - 1}";
            throw new ArgumentException($"shard: {shard} was pushed after {Range}; allowed: {allowed}.", nameof(shard));
        }

        Range = Range.Count == 0 ? new ShardRange(shard, count) : Range with { Count = Range.Count + count };
    }

    private void CheckLength(T[] buffer)
    {
        if (buffer.Length != Length)
        {
            throw new ArgumentException($"buffer: expected {Length} elements, found {buffer.Length}.", nameof(buffer));
        }
    }
}
