using DivCo.Collectives;
using DivCo.Collectives.Shards;
using DivCo.Engine.Training;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Computes updates on this rank's shards, without changing the trained state. First it runs the forward passes. Each one returns statistics (the
/// sums and counts that the loss needs) and the feature vectors that the contrastive term compares. The ranks exchange both. From them, each rank
/// computes the loss and the gradient with respect to the outputs of its shards. Then it runs one backward pass per shard, and sums the gradients
/// over the shards of all ranks. Some shards aren't part of an update. While the ranks exchange sums, these shards are prepared for later updates.
/// </summary>
internal sealed class UpdateRunner : IDisposable
{
    private readonly GanTask _task;
    private readonly ShardGrid _grid;
    private readonly int[] _own;
    private readonly bool _recomputes;
    private readonly Dictionary<GanUpdate, GradientLayout> _layouts;
    private readonly GradientSum _gradient;
    private readonly RankExchange _ranks;
    private readonly Overlap _overlap = new();

    public UpdateRunner(GanTask task, Communicator communicator, ActivationMemory memory, bool copiesDirectly = true)
    {
        _task = task;
        _grid = task.Grid;
        var range = ShardRanges.For(_grid.Count, communicator.Size, communicator.Rank);
        _own = [.. Enumerable.Range(range.Start, range.Count)];

        // With a single shard there is only one graph, so computing it again wouldn't save memory.
        _recomputes = memory switch
        {
            ActivationMemory.OneShard => _own.Length > 1,
            ActivationMemory.AllShards => false,
        };
        _layouts = task.Updates.ToDictionary(update => update, update => new GradientLayout(update));
        _gradient = new GradientSum(_layouts.Values.Max(layout => layout.Length), task.Device);
        _ranks = new RankExchange(communicator, _grid, task.Device, copiesDirectly);
    }

    /// <summary>Time during which collectives ran while the device was computing, so that they didn't make the step longer.</summary>
    public TimeSpan HiddenExchange => _overlap.Hidden;

    /// <summary>Computes an update without applying it to the weights. On a GPU, only the exchanges wait for the device.</summary>
    /// <param name="exchange">Called wherever the ranks must communicate. On a CPU, another thread may call it.</param>
    /// <returns>The update, ready to be applied. The caller's dispose scope owns its tensors.</returns>
    public UpdateSum Run(GanUpdate update, Action<Exchange> exchange)
    {
        using var scope = NewDisposeScope();
        var layout = _layouts[update];
        var isIdle = !Array.Exists(_own, shard => update.Includes(_grid, shard));

        // A CPU without shards in the update needs the statistics only at the end, so it postpones their exchange until it has other work to do
        // meanwhile.
        List<Exchange> postponed = [];
        var sendStatistics = isIdle && _task.Device.IsCpu ? postponed.Add : exchange;
        _gradient.Begin(layout.Length);
        var (statistics, global) = RunShards(update, sendStatistics, exchange);

        var sum = _ranks.IsAlone ? _gradient.Root(_grid.Count) : _gradient.ReserveTotal();
        if (!_ranks.IsAlone)
        {
            postponed.Add(_ranks.SumGradient(_gradient.Nodes, sum));
            WorkAhead(update, isIdle, () => postponed.ForEach(exchange));
        }

        var terms = global?.Terms ?? update.GlobalTerms(statistics);
        var contributors = Enumerable.Range(0, _grid.Count).Count(shard => update.ChangesBuffers(_grid, shard));
        var losses = new UpdateLosses(update.LossName, terms, update.Contrast, layout.Term(sum), update.ContrastShare);
        losses.Values.MoveToOuterDisposeScope();
        return new UpdateSum(
            sum.narrow(0, 0, layout.GradientLength).MoveToOuterDisposeScope(),
            [.. layout.MeanNormStatistics(sum, contributors).Select(mean => mean.MoveToOuterDisposeScope())],
            losses
        );
    }

    public void Dispose()
    {
        _ranks.Dispose();
        _gradient.Dispose();
        foreach (var layout in _layouts.Values)
        {
            layout.Dispose();
        }
    }

    /// <summary>Runs the forward passes of this rank's shards, exchanges their outputs, and then adds up the shards' gradients.</summary>
    /// <returns>The statistics of all shards, and the loss terms. The terms are null if no shard of this rank is part of the update.</returns>
    private (Tensor Statistics, LossGradient? Global) RunShards(
        GanUpdate update,
        Action<Exchange> sendStatistics,
        Action<Exchange> exchange
    )
    {
        var forwards = new ShardForwards(_task, update, _recomputes);
        var backward = new ShardBackward(_task, update, _layouts[update]);
        var outputs = _own.Where(shard => update.Includes(_grid, shard)).ToDictionary(shard => shard, forwards.Compute);
        var statistics = SumStatistics(update, outputs, sendStatistics);

        var global = outputs.Count == 0 ? null : LossGradient.Compute(statistics, update.GlobalTerms);
        var slices = GatherRows(update, outputs, exchange)
            .ToDictionary(slice => slice.Key, slice => backward.SliceLoss(slice.Value));
        foreach (var shard in _own)
        {
            using var graph = NewDisposeScope();
            _gradient.Add(shard, outputs.ContainsKey(shard) ? buffer => Backpropagate(shard, buffer) : null);
        }

        return (statistics, global);

        void Backpropagate(int shard, Tensor buffer)
        {
            var slice = slices.GetValueOrDefault(_grid.SliceOf(shard));
            backward.Run(shard, forwards.WithGraph(shard, outputs[shard]), global!, slice, buffer);
            forwards.Release(shard);
        }
    }

    /// <summary>Returns the tensor that has the sums over all shards after the exchange, float64.</summary>
    private Tensor SumStatistics(GanUpdate update, Dictionary<int, ShardOutput> outputs, Action<Exchange> exchange)
    {
        var tree = new ReductionTree<Tensor>(add);
        foreach (var shard in _own)
        {
            tree.Put(TreeNode.Leaf(shard), outputs.GetValueOrDefault(shard)?.Statistics?.detach().contiguous());
        }

        if (_ranks.IsAlone)
        {
            return tree.Root(_grid.Count);
        }

        var sum = _task.Device.Empty([update.StatisticsLength], float64);
        exchange(_ranks.SumStatistics(tree.Nodes, sum));
        return sum;
    }

    /// <summary>
    /// Gathers the feature vectors that the contrastive term compares. The term needs the vectors of a whole slice of the batch, but the shards of a
    /// slice may be on several ranks. Slices that don't have the term in this step have no feature vectors.
    /// </summary>
    /// <returns>For each slice of this rank's shards, its feature vectors in the order of the shards: [rows, F], float32.</returns>
    private Dictionary<int, Tensor> GatherRows(
        GanUpdate update,
        Dictionary<int, ShardOutput> outputs,
        Action<Exchange> exchange
    )
    {
        var own = outputs
            .Where(shard => shard.Value.Rows is not null)
            .ToDictionary(shard => shard.Key, shard => shard.Value.Rows!.detach().contiguous());
        var slices = own
            .Keys.Select(_grid.SliceOf)
            .Distinct()
            .ToDictionary(slice => slice, slice => Enumerable.Range(_grid.Slice(slice).Start, _grid.Negatives));
        var width = own.Values.FirstOrDefault()?.Shape[1] ?? 0;
        var others = slices
            .Values.SelectMany(shards => shards)
            .Except(own.Keys)
            .ToDictionary(shard => shard, shard => _task.Device.Empty([update.RowsLength(shard) / width, width]));
        if (others.Count > 0)
        {
            exchange(_ranks.GatherRows(own, others));
        }

        return slices.ToDictionary(
            slice => slice.Key,
            slice => cat([.. slice.Value.Select(shard => own.GetValueOrDefault(shard) ?? others[shard])])
        );
    }

    /// <summary>Runs exchanges, and uses the time to prepare later updates for the shards that aren't part of the current update.</summary>
    /// <param name="isIdle">True if no shard of this rank is part of the current update.</param>
    private void WorkAhead(GanUpdate current, bool isIdle, Action exchanges)
    {
        // If there is only memory for the graph of one shard, the results of this work would need too much.
        var later = _task.Updates.SkipWhile(update => update != current).Skip(1).ToArray();
        var shards = _own.Where(shard =>
            !_recomputes
            && !current.Includes(_grid, shard)
            && Array.Exists(later, update => update.Includes(_grid, shard))
        );
        Action[] work = [.. shards.Select(_task.Preparation).OfType<Action>().Select(InTrialPrecision)];
        if (_task.Device.IsCpu)
        {
            _overlap.Run(exchanges, work);
            return;
        }

        // A GPU's exchange waits for all earlier kernels. So only a GPU that is idle during the others' backward passes works ahead.
        Array.ForEach(isIdle ? work : [], prepare => prepare());
        exchanges();

        Action InTrialPrecision(Action prepare) =>
            () =>
            {
                using var arithmetic = _task.Device.Forward();
                prepare();
            };
    }
}
