using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Training.Tasks;
using static TorchSharp.torch;

namespace DivCo.Training.Steps;

/// <summary>
/// Computes one update on this rank's shards, without changing the trained state. First it runs the forward passes. Each one returns statistics (the
/// sums and counts that the loss needs) and the feature vectors that the contrastive term compares. The ranks exchange both. From them, each rank
/// computes the loss and the gradient with respect to the outputs of its shards. Then it runs one backward pass per shard, and sums the gradients
/// over the shards of all ranks. Some shards aren't part of this update. While the ranks exchange sums, these shards are prepared for later updates.
/// </summary>
internal sealed class UpdateRunner
{
    // Numbers of the collectives (exchanges between ranks) within an update. Each bucket of the gradient has its own number.
    private const int StatisticsBucket = 0,
        RowsBucket = 1,
        FirstGradientBucket = 2;

    private readonly GanUpdate _update;
    private readonly ShardGrid _grid;
    private readonly int[] _own;
    private readonly int _contributors; // number of shards in the update, on all ranks
    private readonly bool _hasNoShards; // no shard of this rank is part of the update
    private readonly SumRoute _route;
    private readonly Action[] _ahead; // prepares later updates during an exchange
    private readonly Overlap _overlap = new();
    private readonly ShardForwards _forwards;
    private readonly StatisticsReduction _statistics;
    private readonly SliceRows _rows;
    private readonly GradientLayout _layout;
    private readonly GradientSum _gradient;
    private readonly ShardBackward _backward;

    public UpdateRunner(GanTask task, GanUpdate update, Communicator communicator, ActivationMemory memory)
    {
        var (grid, device) = (task.Grid, task.Device);
        (_update, _grid) = (update, grid);
        var range = ShardRanges.For(grid.Count, communicator.Size, communicator.Rank);
        _own = [.. Enumerable.Range(range.Start, range.Count)];
        _contributors = Enumerable.Range(0, grid.Count).Count(shard => update.Includes(grid, shard));
        _hasNoShards = !Array.Exists(_own, shard => update.Includes(grid, shard));

        // With a single shard there is only one graph, so computing it again wouldn't save memory.
        var recompute = memory == ActivationMemory.OneShard && _own.Length > 1;
        _forwards = new ShardForwards(task, update, recompute);

        _route = SumRoute.Choose(communicator, grid, device);
        _ahead = FindWorkAhead(task, communicator.Size, keepsOneGraph: recompute);
        _statistics = new StatisticsReduction(update.StatisticsLength, grid, communicator, device, _route);
        _rows = new SliceRows(update, grid, communicator, device, _route);
        _layout = new GradientLayout(update);
        _gradient = new GradientSum(_layout.Length, grid, communicator, device, _route);
        _backward = new ShardBackward(task, update, _rows, _layout);
    }

    /// <summary>Time during which collectives ran while the device was computing, so that they didn't make the step longer.</summary>
    public TimeSpan HiddenExchange => _overlap.Hidden;

    /// <summary>Computes the update without applying it to the weights.</summary>
    /// <param name="number">The number of the update in the trial, which identifies its collectives.</param>
    /// <param name="stop">True if this rank asks all ranks to stop. Only rank 0's request counts.</param>
    /// <returns>The update, ready to be applied. The caller's dispose scope owns its tensors.</returns>
    /// <exception cref="PeerLostException">Another rank is lost. The update can be run again with a new group of ranks.</exception>
    public UpdateSum Run(long number, bool stop)
    {
        using var scope = NewDisposeScope();
        _gradient.Clear();

        // 1. Forward passes: compute each shard's statistics, and add up those of all shards.
        var outputs = Array.ConvertAll(_own, shard =>
            (Shard: shard, Output: _update.Includes(_grid, shard) ? _forwards.Compute(shard) : null)
        );
        _statistics.Gather(outputs.Select(own => (own.Shard, own.Output?.Statistics)), stop);
        if (_hasNoShards)
        {
            ExchangeWithoutShards(number);
        }
        else
        {
            _statistics.Exchange(new Operation(number, StatisticsBucket));
        }

        var statistics = _statistics.Result();
        var global = LossGradient.Compute(statistics, _update.GlobalTerms);

        // 2. Backward passes: compute each shard's gradient, and add up those of all shards.
        var slices = new Dictionary<int, LossGradient>();
        if (!_hasNoShards)
        {
            var rows = _rows.Gather(
                new Operation(number, RowsBucket),
                Array.ConvertAll(outputs, own => (own.Shard, own.Output?.Rows))
            );
            slices = rows.ToDictionary(slice => slice.Key, slice => _backward.SliceLoss(statistics, slice.Value));
            Array.ForEach(outputs, own => Backpropagate(own.Shard, own.Output));
            var copies = _gradient.CopyToHost();
            _overlap.Run(() => _gradient.Exchange(new Operation(number, FirstGradientBucket)), [.. copies, .. _ahead]);
        }

        var sum = _gradient.Result();
        return new UpdateSum(
            sum.narrow(0, 0, _layout.GradientLength).MoveToOuterDisposeScope(),
            [.. _layout.MeanNormStatistics(sum, _contributors).Select(mean => mean.MoveToOuterDisposeScope())],
            new UpdateLosses(
                _update.LossName,
                global.Terms,
                _update.Contrast,
                _layout.Term(sum),
                _update.ContrastShare
            ),
            _statistics.StopRequested
        );

        void Backpropagate(int shard, ShardOutput? output)
        {
            if (output is null)
            {
                _gradient.Push(shard, null);
                return;
            }

            using var graph = NewDisposeScope();
            var part = _backward.Run(
                shard,
                _forwards.WithGraph(shard, output),
                global,
                slices.GetValueOrDefault(_grid.SliceOf(shard))
            );

            _gradient.Push(shard, part.MoveToOuterDisposeScope());
            _forwards.Release(shard);
        }
    }

    /// <summary>
    /// Takes part in an exchange of sums to which this rank's shards contribute nothing. The sums don't depend on this rank, so the rank prepares
    /// later updates at the same time.
    /// </summary>
    private void ExchangeWithoutShards(long number)
    {
        Array.ForEach(_own, shard => _gradient.Push(shard, null));
        var copies = _gradient.CopyToHost();
        if (_route.Devices is null)
        {
            _overlap.Run(
                () =>
                {
                    ExchangeStatistics();
                    ExchangeGradient();
                },
                [.. copies, .. _ahead]
            );
            return;
        }

        // GPUs exchange tensors directly on this route, and only this thread may use tensors.
        ExchangeStatistics();
        Array.ForEach(_ahead, prepare => prepare());
        ExchangeGradient();

        void ExchangeStatistics() => _statistics.Exchange(new Operation(number, StatisticsBucket));

        void ExchangeGradient() => _gradient.Exchange(new Operation(number, FirstGradientBucket));
    }

    /// <summary>
    /// Returns work that can be done while the ranks exchange sums. The work prepares later updates for the shards that aren't part of the current
    /// update.
    /// </summary>
    /// <param name="keepsOneGraph">True if there is only memory for the graph of one shard.</param>
    private Action[] FindWorkAhead(GanTask task, int ranks, bool keepsOneGraph)
    {
        // The results of this work would need too much memory.
        if (keepsOneGraph)
        {
            return [];
        }

        // A single rank never waits for an exchange. If GPUs exchange their sums directly, the exchange can't run on another thread, so the other
        // ranks would have to wait while this one does extra work.
        var delaysOthers = _route.Devices is not null && !_hasNoShards;
        if (ranks == 1 || delaysOthers)
        {
            return [];
        }

        var later = task.Updates.SkipWhile(update => update != _update).Skip(1).ToArray();
        var shards = _own.Where(shard =>
            !_update.Includes(_grid, shard) && Array.Exists(later, update => update.Includes(_grid, shard))
        );
        return [.. shards.Select(task.Preparation).OfType<Action>().Select(InTrialPrecision)];

        Action InTrialPrecision(Action prepare) =>
            () =>
            {
                using var arithmetic = task.Device.Forward();
                prepare();
            };
    }
}
