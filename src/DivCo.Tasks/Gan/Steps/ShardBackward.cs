using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Runs the backward passes of shards. A backward pass starts from the gradient of the loss with respect to the shard's outputs, and adds what the
/// shard contributes to the update's sums.
/// </summary>
internal sealed class ShardBackward(GanTask task, GanUpdate update, GradientLayout layout)
{
    /// <summary>Returns the contrastive term of one slice of the batch, and its gradient with respect to the slice's feature vectors.</summary>
    /// <param name="rows">The feature vectors of all shards of the slice.</param>
    public LossGradient SliceLoss(Tensor rows) =>
        LossGradient.Compute(rows, leaf => [update.SliceTerm(leaf.to(float64))!]);

    /// <param name="output">The result of the shard's forward pass, with its autograd graph.</param>
    /// <param name="slice">The result of <see cref="SliceLoss"/> for the shard's slice. Null if the shard has no feature vectors.</param>
    /// <param name="sum">The tensor to which the shard's contribution is added, in the order of <see cref="GradientLayout"/>.</param>
    public void Run(int shard, ShardOutput output, LossGradient global, LossGradient? slice, Tensor sum)
    {
        using var scope = NewDisposeScope();
        List<Tensor> outputs = [],
            gradients = [];
        if (output.Statistics is { requires_grad: true })
        {
            outputs.Add(output.Statistics);
            gradients.Add(global.Gradient!);
        }

        Tensor? ofRows = null;
        if (output.Rows is { } rows)
        {
            ofRows = slice!.Gradient!.narrow(0, RowsBefore(shard) / rows.Shape[1], rows.Shape[0]);
            if (rows.requires_grad)
            {
                outputs.Add(rows);
                gradients.Add(ofRows);
            }
        }

        if (output.Parts.Count > 0)
        {
            // The sum may have other shards already, so this one must join it in a single addition.
            var own = task.Device.Zeros([layout.GradientLength]);
            layout.AddGradients(own, backward =>
            {
                RunPass(backward, outputs, gradients);
                RunParts(backward, output.Parts, ofRows!);
            });
            sum.narrow(0, 0, layout.GradientLength).add_(own);
        }
        else if (outputs.Count > 0)
        {
            using var arithmetic = task.Device.Backward();
            layout.AddGradient(sum, outputs, gradients);
        }

        layout.AddStatistics(
            sum,
            output.NormStatistics,
            task.Grid.NegativeOf(shard) == 0 ? slice?.Terms[0].Value : null
        );
    }

    private void RunPass(Action<IList<Tensor>, IList<Tensor>> backward, List<Tensor> outputs, List<Tensor> gradients)
    {
        if (outputs.Count > 0)
        {
            using var arithmetic = task.Device.Backward();
            backward(outputs, gradients);
        }
    }

    /// <summary>Runs the backward passes of <see cref="ShardOutput.Parts"/>. Each frees its graph before the next part is computed.</summary>
    /// <param name="gradient">The gradient with respect to all feature vectors of the shard.</param>
    private void RunParts(
        Action<IList<Tensor>, IList<Tensor>> backward,
        IReadOnlyList<Func<Tensor>> parts,
        Tensor gradient
    )
    {
        foreach (var (index, compute) in parts.Index())
        {
            using var scope = NewDisposeScope();
            var part = InTrialPrecision(compute).to(float32);
            var first = gradient.Shape[0] - ((parts.Count - index) * part.Shape[0]);
            RunPass(backward, [part], [gradient.narrow(0, first, part.Shape[0])]);
        }

        Tensor InTrialPrecision(Func<Tensor> compute)
        {
            using var arithmetic = task.Device.Forward();
            return compute();
        }
    }

    /// <summary>Returns the number of elements in the feature vectors of the slice's earlier shards.</summary>
    private long RowsBefore(int shard)
    {
        var earlier = task.Grid.NegativeOf(shard);
        return Enumerable.Range(shard - earlier, earlier).Sum(each => (long)update.RowsLength(each));
    }
}

/// <summary>Some terms of an update's loss, and the gradient of their weighted sum with respect to their common input.</summary>
/// <param name="Gradient">The gradient, in the shape of the input. Null if no term depends on the input.</param>
internal sealed record LossGradient(IReadOnlyList<LossTerm> Terms, Tensor? Gradient)
{
    /// <param name="input">The common input of the terms. Backpropagation stops at this tensor.</param>
    public static LossGradient Compute(Tensor input, Func<Tensor, IReadOnlyList<LossTerm>> terms)
    {
        var leaf = input.detach().requires_grad_();
        var computed = terms(leaf);
        if (computed.Count == 0)
        {
            return new LossGradient(computed, null);
        }

        // Compute the gradient of the weighted sum without computing the sum itself.
        LibTorch.OnThisThread(() =>
            autograd.backward(
                [.. computed.Select(term => term.Value)],
                [.. computed.Select(term => Layers.Number(leaf, term.Weight))],
                inputs: [leaf]
            )
        );
        return new LossGradient(computed, leaf.grad);
    }
}
