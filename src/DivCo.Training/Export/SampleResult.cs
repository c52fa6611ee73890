namespace DivCo.Training.Export;

/// <summary>The answer to a <see cref="SampleRequest"/> for one row. Parts that the request doesn't ask for are empty.</summary>
/// <param name="Descriptions">The features, the layout and the thumbnail of each image.</param>
internal sealed record SampleResult(
    IReadOnlyList<RowTensor> Tensors,
    IReadOnlyDictionary<string, double> Measures,
    IReadOnlyList<float[][]> Descriptions
);
