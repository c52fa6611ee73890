namespace DivCo.Children;

/// <summary>A tensor in a shared file. Its values are in row-major order.</summary>
/// <param name="Offset">Position of its first byte in the file.</param>
public sealed record TensorEntry(string Name, string Dtype, IReadOnlyList<long> Shape, long Offset)
    : TensorForm(Name, Dtype, Shape)
{
    /// <summary>Returns the entry for some rows of a data set's tensor.</summary>
    public static TensorEntry For(TensorField field, int rows, long offset) =>
        new(field.Name, field.IsInteger ? "I64" : "F32", [rows, .. field.Shape], offset);
}
