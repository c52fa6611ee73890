using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The layout of the tensor that is summed over shards. It starts with the gradient, in the layout of the trained tensors, one network after the
/// other. Then come the batch norm statistics of each network call that updates running statistics.
/// If the update has a contrastive term, its value comes last, to be reported as a metric.
/// </summary>
internal sealed class GradientLayout : IDisposable
{
    private readonly GanUpdate _update;
    private readonly Place[] _leaves;
    private readonly int _termOffset;

    /// <summary>The parameters' places in the sums of <see cref="AddGradient"/>, by the sums' addresses.</summary>
    private readonly Dictionary<nint, Tensor[]> _places = [];

    public GradientLayout(GanUpdate update)
    {
        _update = update;
        _leaves =
        [
            .. update.Trained.SelectMany(
                (tensors, i) =>
                {
                    var start = update.Trained.Take(i).Sum(earlier => earlier.Layout.Length);
                    return tensors.Layout.Tensors.Zip(tensors.Layout.Offsets, (tensor, offset) =>
                        new Place(
                            tensors.Leaves[tensor.Name],
                            tensor.Shape,
                            tensors.Constants[tensor.Name].Strides,
                            start + offset
                        )
                    );
                }
            ),
        ];
        GradientLength = update.Trained.Sum(tensors => tensors.Layout.Length);
        _termOffset =
            GradientLength + update.RunningStatistics.Sum(running => running.Calls * running.Tensors.Layout.Length);
    }

    public int Length => _termOffset + (_update.HasSliceTerm ? 1 : 0);

    /// <summary>Number of elements of the gradient, which comes first.</summary>
    public int GradientLength { get; }

    /// <summary>
    /// Runs a backward pass that adds each gradient straight to its place in a tensor of this layout. So the gradient of a whole network never exists
    /// a second time. The places of parameters that the pass doesn't use stay as they are.
    /// </summary>
    /// <param name="sum">One of a few tensors that all updates use. This object keeps their memory.</param>
    /// <param name="gradients">The gradient of the loss with respect to each output.</param>
    public void AddGradient(Tensor sum, IList<Tensor> outputs, IList<Tensor> gradients)
    {
        var address = LibTorch.Pointer(sum);
        if (!_places.TryGetValue(address, out var places))
        {
            places = _places[address] = Array.ConvertAll(CreatePlaces(sum), place => place.DetachFromDisposeScope());
        }

        RunPasses(places, backward => backward(outputs, gradients));
    }

    /// <summary>Like <see cref="AddGradient"/>, but for any sum, and for several backward passes, whose gradients are added one after the other.</summary>
    /// <param name="runPasses">Calls its argument with the outputs and their gradients of each pass.</param>
    public void AddGradients(Tensor sum, Action<Action<IList<Tensor>, IList<Tensor>>> runPasses)
    {
        using var scope = NewDisposeScope();
        RunPasses(CreatePlaces(sum), runPasses);
    }

    /// <summary>Adds the values that follow the gradient to a tensor of this layout.</summary>
    /// <param name="calls">
    /// Batch norm statistics of the shard's network calls, in the order of <see cref="GanUpdate.RunningStatistics"/>. An entry with several calls has
    /// one tensor for each call.
    /// </param>
    /// <param name="term">
    /// The contrastive term of the shard's slice of the batch. Only one shard of each slice passes it, so that the term is counted once. Null for the
    /// other shards.
    /// </param>
    public void AddStatistics(Tensor sum, IReadOnlyList<FlatTensors> calls, Tensor? term)
    {
        using var _ = no_grad();
        var offset = GradientLength;
        foreach (var call in calls)
        {
            sum.narrow(0, offset, call.Layout.Length).add_(call.Buffer);
            offset += call.Layout.Length;
        }

        if (term is not null)
        {
            Term(sum)!.add_(term.to(float32));
        }
    }

    /// <summary>
    /// Returns the batch norm statistics, averaged over calls and shards: one tensor for each entry of <see cref="GanUpdate.RunningStatistics"/>.
    /// </summary>
    /// <param name="shards">Number of shards that contributed.</param>
    public IReadOnlyList<Tensor> MeanNormStatistics(Tensor sum, int shards)
    {
        var means = new List<Tensor>();
        var offset = GradientLength;
        foreach (var (tensors, calls) in _update.RunningStatistics)
        {
            var length = tensors.Layout.Length;
            means.Add(
                sum.narrow(0, offset, calls * length)
                    .view(calls, length)
                    .to(float64)
                    .sum(dim: 0)
                    .div(calls * shards)
                    .to(float32)
            );
            offset += calls * length;
        }

        return means;
    }

    /// <summary>Returns the contrastive term, added up over all slices of the batch, [1]. Null if the update has none.</summary>
    public Tensor? Term(Tensor sum) => _update.HasSliceTerm ? sum.narrow(0, _termOffset, 1) : null;

    public void Dispose()
    {
        foreach (var place in _places.Values.SelectMany(places => places))
        {
            place.Dispose();
        }
    }

    private Tensor[] CreatePlaces(Tensor sum)
    {
        var start = sum.storage_offset();
        return Array.ConvertAll(_leaves, each => sum.as_strided(each.Shape, each.Strides, start + each.Offset));
    }

    private void RunPasses(Tensor[] places, Action<Action<IList<Tensor>, IList<Tensor>>> runPasses)
    {
        var leaves = Array.ConvertAll(_leaves, each => each.Leaf);
        try
        {
            foreach (var (leaf, place) in leaves.Zip(places))
            {
                leaf.grad = place;
            }

            // Otherwise, all trials of a GPU would share one thread for their backward passes.
            runPasses(
                (outputs, gradients) =>
                    LibTorch.OnThisThread(() => autograd.backward(outputs, gradients, inputs: leaves))
            );
        }
        finally
        {
            Array.ForEach(leaves, leaf => leaf.grad = null);
        }
    }

    /// <summary>A parameter, and the place of its gradient in the sum.</summary>
    private sealed record Place(Tensor Leaf, long[] Shape, long[] Strides, int Offset);
}
