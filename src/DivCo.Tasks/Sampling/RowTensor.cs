namespace DivCo.Tasks.Sampling;

/// <summary>A tensor of one row of the data, or of one sample.</summary>
/// <param name="Values">In row-major order.</param>
internal sealed record RowTensor(string Name, long[] Shape, float[] Values);
