namespace DivCo.Training.Tasks.Exported;

/// <param name="TensorValues">Type and shape of each tensor by name, at the time of the export.</param>
internal sealed record Graph(
    IReadOnlyList<Argument> Inputs,
    IReadOnlyList<Argument> Outputs,
    IReadOnlyList<Node> Nodes,
    IReadOnlyDictionary<string, TensorMeta> TensorValues
)
{
    /// <summary>Returns the shape of a value. Empty if it isn't a tensor.</summary>
    public IReadOnlyList<SymbolicInt> SizesOf(Argument value) =>
        TensorValues.GetValueOrDefault(value.AsTensor?.Name ?? "")?.Sizes ?? [];

    /// <summary>Returns true if an input is one integer for each row, like the class numbers that <c>nn.Embedding</c> takes.</summary>
    public bool IsClassNumber(Argument value) =>
        value.AsTensor is { } tensor
        && TensorValues.GetValueOrDefault(tensor.Name)
            is { Dtype: (int)TorchSharp.torch.ScalarType.Int64 + 1, Sizes.Count: 1 };

    /// <summary>
    /// Returns the shape in which tasks provide an input. If the network takes a class number, tasks still provide a one-hot vector, with one element
    /// for each class in the network's embedding table.
    /// </summary>
    public long?[] InputShape(Argument value) =>
        !IsClassNumber(value)
            ? ShapeOf(value)
            :
            [
                ShapeOf(value)[0],
                Nodes
                    .Where(node =>
                        node is { Target: "torch.ops.aten.embedding.default", Inputs: [_, var numbers, ..] }
                        && numbers.Arg.AsTensor == value.AsTensor
                    )
                    .Select(node => ShapeOf(node.Inputs[0].Arg)[0])
                    .FirstOrDefault(),
            ];

    public long?[] ShapeOf(Argument value) =>
        value.AsTensor is { } tensor && TensorValues.TryGetValue(tensor.Name, out var meta)
            ? [.. meta.Sizes.Select(size => size.AsInt)]
            : throw new ExportedNetworkException(
                "one of its inputs or outputs isn't a tensor; all of them must be tensors"
            );
}
