namespace DivCo.Training.Sampling;

/// <summary>One sample.</summary>
/// <param name="Measures">Empty unless the request asks for them.</param>
internal sealed record SampleResult(IReadOnlyList<RowTensor> Tensors, Measures Measures)
{
    /// <summary>Creates a sample without measures.</summary>
    public SampleResult(IReadOnlyList<RowTensor> tensors)
        : this(tensors, Measures.None) { }
}
