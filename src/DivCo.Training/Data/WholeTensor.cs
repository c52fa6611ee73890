namespace DivCo.Training.Data;

/// <summary>A tensor of one row, without the crop that training takes of it.</summary>
/// <param name="Read">Returns its values in row-major order. Throws a <see cref="DatasetException"/> if the row is damaged.</param>
internal sealed record WholeTensor(TensorField Field, Func<byte[]> Read);
