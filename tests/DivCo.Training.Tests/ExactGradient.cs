using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests;

/// <summary>Gradients in float64. At this precision, two correct computations of the same gradient differ only in the last digits.</summary>
internal static class ExactGradient
{
    /// <summary>Returns the sum of the gradients that the shards backpropagate, in float64.</summary>
    public static double[] OfShards(GanTask task, GanUpdate update)
    {
        var shards = Enumerable.Range(0, task.Grid.Count).Where(shard => update.Includes(task.Grid, shard)).ToArray();
        var outputs = shards.ToDictionary(shard => shard, update.Forward);
        var statistics = stack([.. outputs.Values.Select(output => output.Statistics).OfType<Tensor>()]).sum(dim: 0);
        var global = LossGradient.Compute(statistics, update.GlobalTerms).Gradient!;
        var sum = new double[update.Trained.Sum(tensors => tensors.Layout.Length)];
        foreach (var shard in shards)
        {
            List<Tensor> given = [],
                gradients = [];
            if (outputs[shard].Statistics is { } own)
            {
                given = [own];
                gradients = [global];
            }

            if (outputs[shard].Rows is { } rows)
            {
                if (outputs[shard].Parts is [_, ..] functions)
                {
                    var withGraphs = cat([.. functions.Select(compute => compute())]);
                    rows = cat([rows.narrow(0, 0, rows.shape[0] - withGraphs.shape[0]), withGraphs]);
                }

                var slice = shards.Where(other => task.Grid.SliceOf(other) == task.Grid.SliceOf(shard)).ToArray();
                Assert.Equal(rows.NumberOfElements, update.RowsLength(shard));
                var whole = LossGradient
                    .Compute(cat([.. slice.Select(other => outputs[other].Rows!)]), leaf => [update.SliceTerm(leaf)!])
                    .Gradient!;
                given.Add(rows);
                gradients.Add(
                    whole.narrow(
                        0,
                        slice.TakeWhile(other => other < shard).Sum(other => outputs[other].Rows!.shape[0]),
                        rows.shape[0]
                    )
                );
            }

            var offset = 0;
            foreach (var tensors in update.Trained)
            {
                var parts = autograd.grad(
                    given,
                    [.. tensors.Layout.Tensors.Select(tensor => tensors.Leaves[tensor.Name])],
                    gradients,
                    retain_graph: true,
                    allow_unused: true
                );
                for (var i = 0; i < parts.Count; i++)
                {
                    if (parts[i] is null || parts[i].IsInvalid)
                    {
                        continue; // a shard of negatives has no latent regression loss, so it doesn't use these tensors
                    }

                    var values = TensorMemory.Doubles(parts[i].to(float64).contiguous());
                    for (var element = 0; element < values.Length; element++)
                    {
                        sum[offset + tensors.Layout.Offsets[i] + element] += values[element];
                    }
                }

                offset += tensors.Layout.Length;
            }
        }

        return sum;
    }

    /// <summary>Returns the gradient of a loss that was computed in a single graph, in the layout of the tensors that an update trains.</summary>
    public static double[] OfWhole(
        Tensor total,
        IReadOnlyList<FlatTensors> trained,
        Dictionary<string, Tensor> parameters
    ) =>
        [
            .. trained.SelectMany(tensors =>
            {
                var layout = tensors.Layout;
                var flat = new double[layout.Length];
                var gradients = Differentiate(total, [.. layout.Tensors.Select(tensor => parameters[tensor.Name])]);
                for (var i = 0; i < gradients.Count; i++)
                {
                    TensorMemory.Doubles(gradients[i].to(float64).contiguous()).CopyTo(flat.AsSpan(layout.Offsets[i]));
                }

                return flat;
            }),
        ];

    /// <summary>Returns the gradient of each input. It's 0 for an input that isn't used, such as a bias before instance norm.</summary>
    /// <param name="slope">The gradient of the output. Null for a scalar.</param>
    public static List<Tensor> Differentiate(Tensor output, Tensor[] inputs, Tensor? slope = null)
    {
        var found = autograd.grad(
            [output],
            inputs,
            slope is null ? null : [slope],
            retain_graph: true,
            allow_unused: true
        );
        return [.. inputs.Zip(found, (input, gradient) => gradient.IsInvalid ? zeros_like(input) : gradient)];
    }

    /// <summary>Returns the norm of the difference, relative to the norm of the expected gradient.</summary>
    public static double Distance(double[] expected, double[] actual) =>
        Math.Sqrt(expected.Zip(actual, (x, y) => (x - y) * (x - y)).Sum() / expected.Sum(x => x * x));
}
