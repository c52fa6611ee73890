namespace DivCo.Engine.Checkpoints;

/// <summary>A named float32 tensor. The values are in row-major order, and their number is the product of the shape.</summary>
/// <param name="Name">1 to 512 printable ASCII characters, except quotation marks and backslashes.</param>
/// <param name="Shape">Size of each dimension, outermost first. Empty for a scalar.</param>
/// <param name="Values">Values of the tensor. They must not change while the record is in use.</param>
public sealed record TensorRecord(string Name, IReadOnlyList<long> Shape, ReadOnlyMemory<float> Values);
