using DivCo.Training.Data;

namespace DivCo.Training.Children;

/// <summary>A tensor in a shared file, as messages describe it. Its values are in row-major order.</summary>
/// <param name="Dtype">The type's name in safetensors, such as F32.</param>
public sealed record TensorEntry(string Name, string Dtype, IReadOnlyList<long> Shape)
{
    /// <summary>Position of its first byte in the file. Null until it has a place.</summary>
    public long? Offset { get; init; }

    /// <summary>Returns the entry for some rows of a data set's tensor.</summary>
    internal static TensorEntry For(TensorField field, int rows, long offset) =>
        new(field.Name, field.IsInteger ? "I64" : "F32", [rows, .. field.Shape]) { Offset = offset };
}
