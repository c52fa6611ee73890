namespace DivCo.Tasks.Sampling;

/// <summary>One sample.</summary>
internal sealed record SampleResult(IReadOnlyList<RowTensor> Tensors)
{
    public RowTensor this[string name] => Tensors.First(tensor => tensor.Name == name);
}
