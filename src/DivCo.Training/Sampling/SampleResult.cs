using DivCo.Training.Children;

namespace DivCo.Training.Sampling;

/// <summary>One sample.</summary>
/// <param name="Measures">Empty unless a job of <see cref="Sampler.Share"/> has measured something.</param>
internal sealed record SampleResult(IReadOnlyList<RowTensor> Tensors, Measures Measures)
{
    /// <summary>Creates a sample without measures.</summary>
    public SampleResult(IReadOnlyList<RowTensor> tensors)
        : this(tensors, Measures.None) { }

    /// <summary>The strings of the sample and of its row.</summary>
    public IReadOnlyList<RowString> Strings { get; init; } = [];
}
