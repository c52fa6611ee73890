using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Steps;

/// <summary>
/// The forward passes of a rank's shards. The loss depends on sums over all shards, so backward passes can't start before all forward passes are
/// done. Until then, the rank keeps the autograd graphs of all its shards. To save memory, it can keep only the shards' outputs, and repeat each
/// forward pass right before the backward pass. This doesn't change the weights, because a repeated forward pass gives the same bits.
/// </summary>
/// <param name="recompute">True to repeat each shard's forward pass for its backward pass, so that only one graph exists at a time.</param>
internal sealed class ShardForwards(GanTask task, GanUpdate update, bool recompute)
{
    /// <summary>Runs the forward pass of a shard in the trial's precision, and keeps its autograd graph. Feature vectors are always float32.</summary>
    private ShardOutput Forward(int shard)
    {
        using var arithmetic = task.Device.Forward();
        var output = update.Forward(shard);
        return output.Rows is { } rows && rows.dtype != float32 ? output with { Rows = rows.to(float32) } : output;
    }

    /// <summary>Runs the forward pass of a shard. Keeps the autograd graph unless the pass will be repeated.</summary>
    public ShardOutput Compute(int shard)
    {
        if (!recompute)
        {
            return Forward(shard);
        }

        // Keep gradients enabled, as in the repeated pass, because libtorch may choose other kernels without them. The scope disposes the graph.
        using var scope = NewDisposeScope();
        var output = Forward(shard);
        task.Release(shard);
        return new ShardOutput(WithoutGraph(output.Statistics), WithoutGraph(output.Rows), []);
    }

    /// <summary>Returns the shard's output with its autograd graph, for an immediate backward pass.</summary>
    /// <param name="output">The result of <see cref="Compute"/>.</param>
    public ShardOutput WithGraph(int shard, ShardOutput output) => recompute ? Forward(shard) : output;

    /// <summary>Releases a shard's activations after its backward pass if they aren't needed any more.</summary>
    public void Release(int shard)
    {
        if (recompute)
        {
            task.Release(shard);
        }
    }

    // Copies the tensor: a view would keep the whole underlying tensor alive.
    private static Tensor? WithoutGraph(Tensor? tensor) => tensor?.detach().clone().MoveToOuterDisposeScope();
}

/// <summary>
/// Gathers the feature vectors that the contrastive term compares. The term needs the vectors of a whole slice of the batch, but the shards of a
/// slice may be on several ranks. GPUs of one process exchange the vectors directly. Other devices copy them to the host and exchange them there.
/// </summary>
/// <param name="route">The route by which ranks exchange sums and feature vectors.</param>
internal sealed class SliceRows(
    GanUpdate update,
    ShardGrid grid,
    Communicator communicator,
    ComputeDevice device,
    SumRoute route
)
{
    /// <summary>Gathers the feature vectors of all slices to which this rank's shards belong.</summary>
    /// <param name="own">The feature vectors of each shard of this rank. Null for a shard without any.</param>
    /// <returns>For each of these slices, its feature vectors in the order of the shards: [rows, F], float32.</returns>
    public Dictionary<int, Tensor> Gather(Operation operation, IReadOnlyCollection<(int Shard, Tensor? Rows)> own)
    {
        if (own.Select(shard => shard.Rows?.shape[1]).FirstOrDefault(width => width is not null) is not { } width)
        {
            return [];
        }

        // Slices that don't have the contrastive term in this step have no feature vectors.
        var slices = own.Where(shard => shard.Rows is not null)
            .ToLookup(shard => grid.SliceOf(shard.Shard), shard => shard.Rows!.detach());
        if (slices.All(slice => slice.Count() == grid.Negatives))
        {
            return slices.ToDictionary(slice => slice.Key, slice => cat([.. slice]));
        }

        if (route.Devices is { } devices)
        {
            var rows = devices.Gather(
                operation,
                own.Where(shard => shard.Rows is not null).ToDictionary(shard => shard.Shard, shard => shard.Rows!)
            );
            return slices.ToDictionary(
                slice => slice.Key,
                slice =>
                    cat([
                        .. Enumerable
                            .Range(grid.Slice(slice.Key).Start, grid.Negatives)
                            .Select(shard => rows[shard].detach()),
                    ])
            );
        }

        var onHost = own.ToDictionary(
            shard => shard.Shard,
            shard => shard.Rows is null ? [] : ComputeDevice.Read<float>(shard.Rows)
        );
        var gathered = communicator.GatherSlices(operation, grid, onHost, update.RowsLength);
        return slices.ToDictionary(slice => slice.Key, slice => Join(slice.Key, gathered, width));
    }

    /// <summary>Returns the index of a shard's first feature vector among those of its slice.</summary>
    public long FirstRow(int shard, long width)
    {
        var offset = 0L;
        for (var earlier = grid.Slice(grid.SliceOf(shard)).Start; earlier < shard; earlier++)
        {
            offset += update.RowsLength(earlier);
        }

        return offset / width;
    }

    private Tensor Join(int slice, IReadOnlyDictionary<int, float[]> gathered, long width)
    {
        var range = grid.Slice(slice);
        var shards = Enumerable.Range(range.Start, range.Count).Select(shard => gathered[shard]).ToArray();
        var joined = new HostTensor<float>(shards.Sum(shard => shard.Length) / width, width);
        var rest = joined.Values;
        foreach (var shard in shards)
        {
            shard.CopyTo(rest);
            rest = rest[shard.Length..];
        }

        return device.Upload(joined);
    }
}

/// <summary>
/// Adds up the statistics of all shards: the sums and counts from which the loss is computed. Rank 0's request to stop is sent along with them, so
/// all ranks receive it in the same update.
/// </summary>
/// <param name="length">Number of statistics per shard.</param>
/// <param name="route">The route by which ranks combine their sums.</param>
internal sealed class StatisticsReduction(
    int length,
    ShardGrid grid,
    Communicator communicator,
    ComputeDevice device,
    SumRoute route
)
{
    private readonly ReductionTree<Tensor> _tree = new(Layers.Add);
    private readonly ShardStack<double> _stack = new(length + 1);
    private readonly double[] _sum = new double[length + 1]; // the last element is the request to stop
    private Tensor? _fromDevices;

    /// <summary>True if rank 0 asked all ranks to stop in the last reduction.</summary>
    public bool StopRequested => _sum[^1] != 0;

    /// <summary>Sums this rank's shards, and copies the sums to the host if the ranks exchange them there.</summary>
    /// <param name="own">The statistics of each shard of this rank, in order. Null for a shard without statistics.</param>
    /// <param name="stop">True if this rank asks all ranks to stop. Only rank 0's request counts.</param>
    public void Gather(IEnumerable<(int Shard, Tensor? Statistics)> own, bool stop)
    {
        _tree.Clear();
        _stack.Clear();
        _fromDevices = null;
        foreach (var (shard, statistics) in own)
        {
            _tree.Put(TreeNode.Leaf(shard), statistics?.detach());
        }

        if (!route.UsesExchange)
        {
            _sum[^1] = stop ? 1 : 0;
            return;
        }

        // Read everything at once, since each read waits for the device.
        Tensor[] sums = [.. _tree.Nodes.Select(node => node.Sum).OfType<Tensor>()];
        Span<double> values = sums.Length == 0 ? [] : ComputeDevice.Read<double>(cat(sums));
        foreach (var (node, sum) in _tree.Nodes)
        {
            if (sum is null)
            {
                _stack.Push(node, null);
                continue;
            }

            var vector = _stack.Rent();
            values[..length].CopyTo(vector);
            values = values[length..];
            vector[^1] = node.Start == 0 && stop ? 1 : 0;
            _stack.Push(node, vector);
        }
    }

    /// <summary>
    /// Adds the sums of the other ranks. If the ranks exchange their sums on the host, this uses no tensors, so it may run on another thread.
    /// </summary>
    public void Exchange(Operation operation)
    {
        if (route.UsesExchange)
        {
            communicator.AllReduce(operation, _stack, grid.Count, _sum);
        }
        else if (route.Devices is { } devices)
        {
            (_fromDevices, var stop) = devices.Add(operation, _tree.Nodes, flag: _sum[^1] != 0);
            _sum[^1] = stop ? 1 : 0;
        }
    }

    /// <summary>Returns the sums over all shards, float64, on the device.</summary>
    public Tensor Result() =>
        route.UsesExchange
            ? device.From<double>(_sum.AsSpan(0, length), length)
            : _fromDevices ?? _tree.Root(grid.Count)!;
}
