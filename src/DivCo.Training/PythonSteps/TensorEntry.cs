namespace DivCo.Training.PythonSteps;

/// <summary>A tensor in a shared file, as messages describe it. Its values are in row-major order.</summary>
/// <param name="Dtype">The type's name in safetensors, such as F32.</param>
internal sealed record TensorEntry(string Name, string Dtype, IReadOnlyList<long> Shape)
{
    /// <summary>Position of its first byte in the file. Null until it has a place.</summary>
    public long? Offset { get; init; }
}
