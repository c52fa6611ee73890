namespace DivCo.Training.Export;

/// <summary>One sample.</summary>
/// <param name="Measures">The results of a Python step's method <c>measure</c>. Empty unless the request asks for them.</param>
internal sealed record SampleResult(IReadOnlyList<RowTensor> Tensors, IReadOnlyDictionary<string, double> Measures)
{
    /// <summary>Creates a sample without measures.</summary>
    public SampleResult(IReadOnlyList<RowTensor> tensors)
        : this(tensors, new Dictionary<string, double>()) { }
}
