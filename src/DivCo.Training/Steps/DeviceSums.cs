using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Steps;

/// <summary>
/// Sums and gathers tensors directly between the GPUs of one process, without going through the host. The additions follow the same binary tree as
/// between processes, so the results have the same bits.
/// </summary>
/// <remarks>
/// The devices need no further synchronisation, because a device never changes a tensor after sending it. Libtorch copies the tensor only after the
/// kernels that compute it have finished, and reuses the tensor's memory only after the copy.
/// </remarks>
internal sealed class DeviceSums(Communicator communicator, ShardGrid grid, ComputeDevice device)
{
    private const int Alignment = 64 / sizeof(float);

    private readonly int[] _others =
    [
        .. Enumerable.Range(0, communicator.Size).Where(rank => rank != communicator.Rank),
    ];

    /// <summary>Sums a short vector over all shards. Each rank computes the whole sum.</summary>
    /// <param name="own">The sums of this rank's shards, by node of the binary tree.</param>
    /// <param name="flag">A flag that this rank sends to all others.</param>
    /// <returns>The sum, and the flag of rank 0.</returns>
    public (Tensor Sum, bool Flag) Add(Operation operation, IReadOnlyList<(TreeNode Node, Tensor? Sum)> own, bool flag)
    {
        var parts = Swap(operation, own, flag, (_, sum) => sum.detach());
        return (Total(own, parts), communicator.Rank == 0 ? flag : parts[0].Flag);
    }

    /// <summary>Sums a long vector over all shards. Each rank computes a part of the sum and sends it to all others.</summary>
    /// <param name="first">Identifies the first of the two exchanges that the method makes. The second one has the next bucket number.</param>
    /// <param name="own">The sums of this rank's shards, by node of the binary tree.</param>
    /// <param name="length">Number of elements in the vector.</param>
    public Tensor AddInParts(Operation first, IReadOnlyList<(TreeNode Node, Tensor? Sum)> own, int length)
    {
        var parts = Swap(first, own, flag: false, Part);
        var finished = Total(
            [.. own.Select(node => (node.Node, node.Sum is null ? null : Part(communicator.Rank, node.Sum)))],
            parts
        );
        var all = communicator.Swap(first with { Bucket = first.Bucket + 1 }, _others, _ =>
            finished.detach().DetachFromDisposeScope()
        );
        return cat([
            .. Enumerable
                .Range(0, communicator.Size)
                .Select(rank => rank == communicator.Rank ? finished : device.Receive(all[rank])),
        ]);

        Tensor Part(int rank, Tensor sum) => sum.narrow(0, Start(rank), Start(rank + 1) - Start(rank));

        long Start(int rank) =>
            rank == communicator.Size ? length : (long)length * rank / communicator.Size / Alignment * Alignment;
    }

    /// <summary>
    /// Gathers the feature vectors that the contrastive term compares. The result has the vectors of all shards that belong to the same slices of the
    /// batch as this rank's shards.
    /// </summary>
    /// <param name="own">The feature vectors of this rank's shards, by shard.</param>
    public IReadOnlyDictionary<int, Tensor> Gather(Operation operation, IReadOnlyDictionary<int, Tensor> own)
    {
        var slices = own.Keys.Select(grid.SliceOf).ToHashSet();
        var peers = slices
            .SelectMany(slice => Enumerable.Range(grid.Slice(slice).Start, grid.Negatives))
            .Select(shard => ShardRanges.OwnerOf(grid.Count, communicator.Size, shard))
            .Where(rank => rank != communicator.Rank)
            .Distinct()
            .ToArray();
        var rows = own.ToDictionary();
        foreach (
            var given in communicator
                .Swap(operation, peers, _ =>
                    own.ToDictionary(shard => shard.Key, shard => shard.Value.detach().DetachFromDisposeScope())
                )
                .Values
        )
        {
            foreach (var (shard, tensor) in given)
            {
                rows.Add(shard, device.Receive(tensor));
            }
        }

        return rows;
    }

    private IReadOnlyDictionary<int, PeerSums> Swap(
        Operation operation,
        IReadOnlyList<(TreeNode Node, Tensor? Sum)> own,
        bool flag,
        Func<int, Tensor, Tensor> part
    ) =>
        communicator.Swap(operation, _others, rank => new PeerSums(
            [
                .. own.Select(node =>
                    (node.Node, node.Sum is null ? null : part(rank, node.Sum).DetachFromDisposeScope())
                ),
            ],
            flag
        ));

    private Tensor Total(IReadOnlyList<(TreeNode Node, Tensor? Sum)> own, IReadOnlyDictionary<int, PeerSums> others)
    {
        using var _ = no_grad();
        var tree = new ReductionTree<Tensor>(Layers.Add);
        foreach (
            var (node, sum) in others
                .Values.SelectMany(given =>
                    given.Nodes.Select(node => (node.Node, node.Sum is null ? null : device.Receive(node.Sum)))
                )
                .Concat(own)
        )
        {
            tree.Put(node, sum);
        }

        return tree.Root(grid.Count);
    }

    /// <summary>The sums and the flag that one rank sends to another.</summary>
    private sealed record PeerSums(IReadOnlyList<(TreeNode Node, Tensor? Sum)> Nodes, bool Flag);
}

/// <summary>The route by which the ranks of an update combine their sums. All ranks use the same route.</summary>
internal sealed class SumRoute
{
    private SumRoute() { }

    /// <summary>The route of a single rank: it has all shards, so nothing leaves its device.</summary>
    public static SumRoute Local { get; } = new();

    /// <summary>The route through host memory. Ranks exchange the sums as messages, which also works between processes.</summary>
    public static SumRoute Exchange { get; } = new() { UsesExchange = true };

    public bool UsesExchange { get; private init; }

    /// <summary>Sums tensors directly between the devices of one process. Null for other routes.</summary>
    public DeviceSums? Devices { get; private init; }

    public static SumRoute Choose(Communicator communicator, ShardGrid grid, ComputeDevice device)
    {
        // The points at which a test kills the process are in the exchange.
        if (communicator.Kill is not null)
        {
            return Exchange;
        }

        if (communicator.Size == 1)
        {
            return Local;
        }

        return communicator.IsOneProcess && !device.IsCpu
            ? new SumRoute { Devices = new DeviceSums(communicator, grid, device) }
            : Exchange;
    }
}
