namespace DivCo.Children;

/// <summary>A tensor without its values, as messages describe it.</summary>
/// <param name="Dtype">The type's name in safetensors, such as F32.</param>
public record TensorForm(string Name, string Dtype, IReadOnlyList<long> Shape);
