using System.Buffers;
using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using DivCo.Children;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Loops;

/// <summary>The files through which the collectives of one device's shards pass. Each has its shard's part, and then the result.</summary>
internal sealed class ShardWindows : IDisposable
{
    /// <summary>The size of a window. Children cut larger collectives into pieces.</summary>
    public const int Bytes = 32 << 20;

    private readonly ShardSeat _seat;
    private readonly List<IMemoryOwner<float>> _mapped;

    public ShardWindows(ShardSeat seat)
    {
        _seat = seat;
        Files = [.. Enumerable.Range(0, seat.Own.Count).Select(_ => new SharedFile(Bytes))];
        _mapped = Files.ConvertAll(file => file.Map(offset: 0, Bytes / sizeof(float)));
    }

    public List<SharedFile> Files { get; }

    /// <summary>Gives each shard the sum of all shards' vectors, along the tree. Returns its bytes.</summary>
    /// <param name="next">Returns the position of the next collective.</param>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public ReadOnlySpan<byte> AddUp(int bytes, Func<Operation> next)
    {
        var length = bytes / sizeof(float);
        var tree = new ReductionTree<IMemoryOwner<float>>(Add);
        foreach (var (position, window) in _mapped.Index())
        {
            tree.Put(TreeNode.Leaf(_seat.Own.Start + position), window);
        }

        if (_seat.Communicator is { } communicator)
        {
            var sums = tree.Nodes.Select(own => (own.Node, own.Sum!.Memory[..length])).ToList();
            communicator.AllReduce(next(), sums, _seat.Shards, _mapped[0].Memory.Span[..length]);
        }
        else
        {
            tree.Root(_seat.Shards);
        }

        return Spread(bytes);

        IMemoryOwner<float> Add(IMemoryOwner<float> left, IMemoryOwner<float> right)
        {
            var sum = left.Memory.Span[..length];
            TensorPrimitives.Add(sum, right.Memory.Span[..length], sum);
            return left;
        }
    }

    /// <summary>Gives each shard the parts of all shards, and returns them.</summary>
    /// <param name="lengths">The bytes of each shard's part. Together they must fit into a window.</param>
    /// <inheritdoc cref="AddUp"/>
    public ReadOnlySpan<byte> Gather(IReadOnlyList<int> lengths, Func<Operation> next)
    {
        using var own = new MemoryStream();
        for (var position = 0; position < _mapped.Count; position++)
        {
            own.Write(GetBytes(position)[..lengths[_seat.Own.Start + position]]);
        }

        var end = 0;
        foreach (var record in _seat.Communicator?.GatherRecords(next(), own.ToArray(), LengthOf) ?? [own.ToArray()])
        {
            record.CopyTo(GetBytes(position: 0)[end..]);
            end += record.Length;
        }

        return Spread(end);

        int LengthOf(int rank) => lengths.Take(_seat.GetRange(rank).Start.._seat.GetRange(rank).End).Sum();
    }

    public void Dispose()
    {
        _mapped.ForEach(window => window.Dispose());
        _mapped.Clear();
        Files.ForEach(file => file.Dispose());
    }

    private Span<byte> GetBytes(int position) => MemoryMarshal.AsBytes(_mapped[position].Memory.Span);

    /// <summary>Copies a result from the first window to the others, and returns it.</summary>
    private ReadOnlySpan<byte> Spread(int bytes)
    {
        var result = GetBytes(position: 0)[..bytes];
        for (var position = 1; position < _mapped.Count; position++)
        {
            result.CopyTo(GetBytes(position));
        }

        return result;
    }
}
