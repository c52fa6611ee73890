using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The result of an update's computation, ready to be applied to the weights. It has the same bits on every worker, for any number of workers. The
/// caller's dispose scope owns its tensors. Applying it clips the gradient in place, and the next update overwrites it.
/// </summary>
/// <param name="Gradient">The gradient of the whole loss. It has the layout of the trained tensors' buffers, one after the other.</param>
/// <param name="NormStatistics">Batch norm statistics, averaged over calls and shards: one tensor for each of the update's running statistics.</param>
/// <param name="Losses">The whole loss and its terms.</param>
internal sealed record UpdateSum(Tensor Gradient, IReadOnlyList<Tensor> NormStatistics, UpdateLosses Losses)
{
    /// <summary>Returns views of the gradient, one for each of the update's trained tensors.</summary>
    public Tensor[] SplitGradient(GanUpdate update) =>
        Gradient.split([.. update.Trained.Select(tensors => (long)tensors.Layout.Length)]);
}
