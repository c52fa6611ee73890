using System.Runtime.InteropServices;
using DivCo.Training.Data;

namespace DivCo.Training.Sampling;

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

    /// <summary>Copies a window into another tensor of the same type. Beyond its ends, this tensor is mirrored.</summary>
    /// <param name="from">The window's first position in this tensor.</param>
    /// <param name="to">The same in the target.</param>
    public void CopyTo(RowTensor target, long[] from, long[] to, long[] lengths)
    {
        CopyAxis(0, Bytes, target.Bytes);

        void CopyAxis(int axis, ReadOnlySpan<byte> source, Span<byte> destination)
        {
            if (axis == lengths.Length)
            {
                source.CopyTo(destination);
                return;
            }

            var side = (int)Field.Shape[axis];
            var stride = source.Length / side;
            var targetStride = destination.Length / (int)target.Field.Shape[axis];
            var window = destination.Slice((int)to[axis] * targetStride, (int)lengths[axis] * targetStride);
            if (axis == lengths.Length - 1 && from[axis] + lengths[axis] <= side)
            {
                source.Slice((int)from[axis] * stride, window.Length).CopyTo(window);
                return;
            }

            for (var i = 0; i < lengths[axis]; i++)
            {
                var repeated = (from[axis] + i) % (2L * side);
                var place = (int)Math.Min(repeated, (2L * side) - 1 - repeated);
                CopyAxis(axis + 1, source.Slice(place * stride, stride), window.Slice(i * targetStride, targetStride));
            }
        }
    }

    /// <summary>Returns the values as a generator of the data set takes them: a class of a folder becomes a one-hot vector.</summary>
    public float[] ToCondition(Dataset? data) =>
        data is LabelledImages images && Field.IsInteger ? images.GetVector((int)ToFloats()[0]) : ToFloats();
}
