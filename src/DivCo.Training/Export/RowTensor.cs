using System.Runtime.InteropServices;
using DivCo.Training.Data;

namespace DivCo.Training.Export;

/// <summary>A tensor of one row of the data, or of one sample.</summary>
/// <param name="Bytes">The values in row-major order, in the type of <paramref name="Field"/>.</param>
internal sealed record RowTensor(TensorField Field, byte[] Bytes)
{
    public static RowTensor CreateZeros(TensorField field) => new(field, new byte[field.Bytes]);

    public static RowTensor FromFloats(string name, long[] shape, ReadOnlySpan<float> values) =>
        new(new(name, shape, IsInteger: false), MemoryMarshal.AsBytes(values).ToArray());

    /// <summary>Returns the values. Integers above 2^24 are rounded.</summary>
    public float[] ToFloats() =>
        Field.IsInteger
            ? Array.ConvertAll(MemoryMarshal.Cast<byte, long>(Bytes).ToArray(), value => (float)value)
            : MemoryMarshal.Cast<byte, float>(Bytes).ToArray();

    /// <summary>Returns the values as a generator of the data set takes them: a class of a folder becomes a one-hot vector.</summary>
    public float[] ToCondition(Dataset? data) =>
        data is LabelledImages images && Field.IsInteger ? images.GetVector((int)ToFloats()[0]) : ToFloats();
}
