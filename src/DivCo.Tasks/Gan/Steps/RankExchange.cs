using System.Numerics;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;
using NodeSums = System.Collections.Generic.IReadOnlyList<(
    DivCo.Collectives.Shards.TreeNode Node,
    TorchSharp.torch.Tensor? Sum
)>;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Creates the exchanges of one rank. The GPUs of one process form a group, and copy tensors directly. Groups communicate through host memory.
/// Every CPU device is a group of its own: the all-reduce adds up those of a process. All sums follow one binary tree over the shards, so they have the
/// same bits for any groups.
/// </summary>
internal sealed class RankExchange : IDisposable
{
    // Numbers of the first collectives of an update's exchanges.
    private const int StopNumber = 0,
        StatisticsNumber = 1,
        RowsNumber = StatisticsNumber + (2 * GpuCopies.Collectives) + 1,
        FirstGradientNumber = Operation.GradientNumber - GpuCopies.Collectives;

    /// <summary>Smallest number of elements for which it's worth dividing a sum among the GPUs of a group.</summary>
    private const int ShortestPart = 1 << 10;

    private readonly Communicator _communicator;
    private readonly ShardGrid _grid;
    private readonly ComputeDevice _device;
    private readonly int[][] _groups;
    private readonly int[] _group;
    private readonly GpuCopies? _copies;
    private readonly Dictionary<Type, Tensor> _pinned = [];

    public RankExchange(Communicator communicator, ShardGrid grid, ComputeDevice device, bool copiesDirectly = true)
    {
        _communicator = communicator;
        _grid = grid;
        _device = device;

        // The points at which a test kills the process are in the all-reduce between groups, so a single process needs several groups for that.
        var ranks = Enumerable.Range(0, communicator.Size);
        var processes = communicator.Quorum.GroupByProcess(ranks);
        var areApart = device.Gpu is null || (communicator.Kill is not null && processes.Length == 1);
        _groups = areApart ? [.. ranks.Chunk(1)] : processes;
        _group = _groups.Single(group => group.Contains(communicator.Rank));
        _copies = _group.Length > 1 ? new GpuCopies(communicator, device, copiesDirectly) : null;
    }

    /// <summary>True if this rank has all shards, so that it needs no exchanges.</summary>
    public bool IsAlone => _communicator is { Size: 1, Kill: null };

    /// <summary>Returns on all ranks whether rank 0 wants to stop. Call it before the update's exchanges.</summary>
    public static bool ShareStop(Communicator communicator, long update, bool stop)
    {
        byte[] own = communicator.Rank == 0 ? [Convert.ToByte(stop)] : [];
        return communicator.GatherRecords(new Operation(update, StopNumber), own, rank => rank == 0 ? 1 : 0)[0][0] != 0;
    }

    /// <summary>Returns the exchange that adds up the float64 statistics of all shards.</summary>
    /// <inheritdoc cref="SumGradient"/>
    public Exchange SumStatistics(NodeSums own, Tensor result) => CreateSum<double>(StatisticsNumber, own, result);

    /// <summary>Returns the exchange that adds up the float32 gradients of all shards.</summary>
    /// <param name="own">The sums of this rank's shards, by node of the tree.</param>
    /// <param name="result">Receives the sum. It may be one of the tensors in <paramref name="own"/>.</param>
    public Exchange SumGradient(NodeSums own, Tensor result) => CreateSum<float>(FirstGradientNumber, own, result);

    /// <summary>Returns the exchange in which the ranks that share a slice of the batch send each other their feature vectors.</summary>
    /// <param name="own">The feature vectors of this rank's shards, by shard: contiguous, float32. Shards without any are left out.</param>
    /// <param name="others">Receives the feature vectors of the other shards of the same slices.</param>
    public Exchange GatherRows(Dictionary<int, Tensor> own, Dictionary<int, Tensor> others)
    {
        var staysInGroups = _groups.All(group => ShardsOf(group).Start % _grid.Negatives == 0);
        return update =>
        {
            using var _ = no_grad();
            using var scope = NewDisposeScope();
            var operation = new Operation(update, RowsNumber);
            if (staysInGroups)
            {
                GatherInGroup(operation, own, others);
            }
            else
            {
                GatherOnHost(operation, own, others);
            }
        };
    }

    public void Dispose()
    {
        _copies?.Dispose();
        foreach (var tensor in _pinned.Values)
        {
            tensor.Dispose();
        }
    }

    private Exchange CreateSum<T>(int number, NodeSums own, Tensor result)
        where T : unmanaged, INumber<T>
    {
        NodeSums nodes = [.. own];
        return update => Sum<T>(new Operation(update, number), nodes, result);
    }

    /// <summary>
    /// Divides the vector into parts. In every group, the first GPU adds up the first part, the second GPU the second part, and so on. So each
    /// element leaves a process only once for each node of the tree that the process has as a whole.
    /// </summary>
    private void Sum<T>(Operation first, NodeSums own, Tensor result)
        where T : unmanaged, INumber<T>
    {
        using var _ = no_grad();
        using var scope = NewDisposeScope();
        var self = _communicator.Rank;
        var length = result.NumberOfElements;
        var parts = (int)Math.Clamp(length / ShortestPart, 1, _groups.Min(group => group.Length));
        var peers = Array.FindAll(_group, rank => rank != self && (HasPart(rank) || HasPart(self)));

        // 1. Fetch this rank's part from the other GPUs of the group, and add as far as the tree allows.
        var tree = new ReductionTree<Tensor>(add);
        var fetched = _copies?.Swap(first, peers, PartsFor, (_, _, given) => _device.Empty(given.Shape, given.dtype));
        foreach (var (node, sum) in PartsFor(self).Concat(fetched ?? []))
        {
            tree.Put(node, sum);
        }

        // 2. Add the sums of the other groups.
        var next = first with { Number = first.Number + GpuCopies.Collectives };
        if (HasPart(self) && _groups is [{ Length: > 1 }])
        {
            Part(result, self).copy_(tree.Root(_grid.Count));
        }
        else if (HasPart(self))
        {
            SumBetweenGroups<T>(next, [.. tree.Nodes.OrderBy(node => node.Node.Start)], Part(result, self));
        }

        // 3. Fetch the other parts from the GPUs that have finished them.
        _copies?.Swap(
            next with
            {
                Number = next.Number + 1,
            },
            peers,
            _ => HasPart(self) ? [(TreeNode.Root(_grid.Count), Part(result, self))] : [],
            (peer, _, _) => Part(result, peer)
        );

        bool HasPart(int rank) => rank - _group[0] < parts;

        IEnumerable<(TreeNode, Tensor?)> PartsFor(int rank) =>
            own.Where(_ => HasPart(rank)).Select(node => (node.Node, node.Sum is { } sum ? Part(sum, rank) : null));

        Tensor Part(Tensor whole, int rank) => whole.narrow(0, Start(rank), Start(rank + 1) - Start(rank));

        long Start(int rank) =>
            HasPart(rank)
                ? length * (rank - _group[0]) / parts / TensorLayout.Alignment * TensorLayout.Alignment
                : length;
    }

    /// <summary>Adds up one part with the ranks that have the same part in the other groups.</summary>
    private void SumBetweenGroups<T>(Operation operation, NodeSums own, Tensor result)
        where T : unmanaged, INumber<T>
    {
        var place = _communicator.Rank - _group[0];
        var ranks = Array.ConvertAll(_groups, group => (group[place], ShardsOf(group)));
        var pinned = _device.Gpu is { } gpu ? new PinnedSums(gpu, own, result, ReservePinned<T>(own, result)) : null;
        _communicator.AllReduce(
            operation,
            [.. (pinned?.Sums ?? own).Select(node => (node.Node, ElementsOf(node.Sum)))],
            _grid.Count,
            LibTorch.Elements<T>(pinned?.Total ?? result),
            ranks,
            pinned?.Progress
        );

        static Memory<T> ElementsOf(Tensor? sum) => sum is null ? Memory<T>.Empty : new TensorElements<T>(sum).Memory;
    }

    /// <summary>Returns memory for <see cref="PinnedSums"/>, which every update reuses.</summary>
    private Tensor ReservePinned<T>(NodeSums own, Tensor result)
        where T : unmanaged
    {
        var needed = result.NumberOfElements * Math.Max(1, own.Count(node => node.Sum is not null));
        if (!_pinned.TryGetValue(typeof(T), out var pinned) || pinned.NumberOfElements < needed)
        {
            pinned?.Dispose();
            _pinned[typeof(T)] = pinned = _device.Pin(new HostTensor<T>(needed).Tensor).DetachFromDisposeScope();
        }

        return pinned;
    }

    private void GatherInGroup(Operation operation, Dictionary<int, Tensor> own, Dictionary<int, Tensor> others)
    {
        var slices = others.Keys.ToLookup(
            shard => ShardRanges.OwnerOf(_grid.Count, _communicator.Size, shard),
            _grid.SliceOf
        );
        _copies!.Swap(
            operation,
            [.. slices.Select(peer => peer.Key)],
            peer =>
                from shard in own
                where slices[peer].Contains(_grid.SliceOf(shard.Key))
                select (TreeNode.Leaf(shard.Key), (Tensor?)shard.Value),
            (_, leaf, _) => others[leaf.Start]
        );
    }

    private void GatherOnHost(Operation operation, Dictionary<int, Tensor> own, Dictionary<int, Tensor> others)
    {
        var all = own.Concat(others).ToDictionary();
        var shards = ShardsOf([_communicator.Rank]);
        var gathered = _communicator.GatherSlices(
            operation,
            _grid,
            Enumerable
                .Range(shards.Start, shards.Count)
                .ToDictionary(
                    shard => shard,
                    shard => own.TryGetValue(shard, out var rows) ? ComputeDevice.Read<float>(rows) : []
                ),
            shard => (int)(all.GetValueOrDefault(shard)?.NumberOfElements ?? 0)
        );
        foreach (var (shard, rows) in others)
        {
            rows.copy_(_device.From<float>(gathered[shard], rows.Shape));
        }
    }

    /// <summary>Returns the shards of consecutive ranks.</summary>
    private ShardRange ShardsOf(int[] ranks)
    {
        var start = ShardRanges.For(_grid.Count, _communicator.Size, ranks[0]).Start;
        return new ShardRange(start, ShardRanges.For(_grid.Count, _communicator.Size, ranks[^1]).End - start);
    }
}
