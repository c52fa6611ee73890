using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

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
