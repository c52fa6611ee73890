using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Bench;

/// <summary>
/// A simple training loop for one device without a cluster: forward pass, loss, backward pass, optimiser. It has no ranks, gradient exchange, reports
/// or checkpoints. Benchmarks compare the speed of a cluster with the speed of this loop. Both must give the same weights, bit by bit.
/// </summary>
/// <remarks>Only the thread that created this object may use it.</remarks>
internal sealed class BareTraining : IDisposable
{
    private static readonly TorchSharp.Scalar _nothing = TorchSharp.ScalarExtensionMethods.ToScalar(
        double.NegativeZero
    );

    private readonly TrainingState _state;

    /// <exception cref="TrainingConfigException">The config can't be trained on this data set.</exception>
    public BareTraining(TrainingConfig config, Dataset dataset, ComputeDevice device)
    {
        ArgumentNullException.ThrowIfNull(config);
        ArgumentNullException.ThrowIfNull(dataset);
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        _state = new TrainingState(TaskCatalog.Create(config, dataset, device));
    }

    public int Step => _state.Step;

    /// <summary>Writes the same bytes as a checkpoint's <c>weights.safetensors</c>, so that their hashes can be compared.</summary>
    public void WriteWeights(Stream destination)
    {
        _state.Canonical.Weights.Write(destination);
    }

    public void Train()
    {
        _state.Task.Begin(_state.Step);
        foreach (var update in _state.Task.Updates)
        {
            using var scope = NewDisposeScope();
            RunUpdate(update);
        }
    }

    public void Dispose() => _state.Dispose();

    private void RunUpdate(GanUpdate update)
    {
        // 1. Forward pass of each shard, then the loss over all shards.
        var grid = _state.Task.Grid;
        var shards = Enumerable.Range(0, grid.Count).Where(shard => update.Includes(grid, shard)).ToArray();
        var outputs = shards.ToDictionary(shard => shard, update.Forward);
        var statistics = ShardTree.Sum(grid.Count, shard => outputs.GetValueOrDefault(shard)?.Statistics)!;
        var global = LossGradient.Compute(statistics, update.GlobalTerms);
        var slices = shards
            .Where(shard => outputs[shard].Rows is not null)
            .GroupBy(grid.SliceOf)
            .ToDictionary(
                slice => slice.Key,
                slice =>
                    LossGradient.Compute(cat([.. slice.Select(shard => outputs[shard].Rows!.detach())], 0), leaf =>
                        [update.SliceTerm(leaf.to(float64))!]
                    )
            );

        // 2. Backward pass of each shard, then the sum of their gradients.
        var layout = new GradientLayout(update);
        var gradient = ShardTree.Sum(grid.Count, shard =>
            outputs.TryGetValue(shard, out var output) ? Backward(shard, output, shards, outputs) : null
        )!;

        // 3. Optimiser step, and an update of batch norm's running mean and variance.
        var losses = new UpdateLosses(update.LossName, global.Terms, contrast: null, sliceSum: null, contrastShare: 0);
        var sum = new UpdateSum(
            gradient.narrow(0, 0, layout.GradientLength),
            layout.MeanNormStatistics(gradient, shards.Length),
            losses
        );
        _state.Commit(sum);

        Tensor Backward(int shard, ShardOutput output, int[] all, Dictionary<int, ShardOutput> given)
        {
            List<Tensor> roots = [],
                gradients = [];
            if (output.Statistics is { } own)
            {
                roots = [own];
                gradients = [global.Gradient!];
            }

            if (output.Rows is { } rows)
            {
                var first = all.Where(before => before < shard && grid.SliceOf(before) == grid.SliceOf(shard))
                    .Sum(before => given[before].Rows!.shape[0]);
                roots.Add(rows);
                gradients.Add(slices[grid.SliceOf(shard)].Gradient!.narrow(0, first, rows.shape[0]));
            }

            var part = _state.Task.Device.Empty([layout.Length]).fill_(_nothing);
            layout.AddGradients(part, backward => backward(roots, gradients));
            layout.AddStatistics(part, output.NormStatistics, term: null);
            return part;
        }
    }
}

/// <summary>
/// Adds up tensors of all shards in the same order as the cluster, because another order would change the last bits. The order is a binary tree: for
/// four shards, (0 + 1) + (2 + 3).
/// </summary>
internal static class ShardTree
{
    private static readonly TorchSharp.Scalar _one = TorchSharp.ScalarExtensionMethods.ToScalar(1);

    public static Tensor? Sum(int shards, Func<int, Tensor?> leaf)
    {
        var size = 1;
        while (size < shards)
        {
            size *= 2;
        }

        return Sum(0, size);

        Tensor? Sum(int start, int count)
        {
            if (start >= shards || count == 1)
            {
                return start >= shards ? null : leaf(start);
            }

            var left = Sum(start, count / 2);
            var right = Sum(start + (count / 2), count / 2);
            return left is null || right is null ? left ?? right : left.detach().add(right.detach(), _one);
        }
    }
}
