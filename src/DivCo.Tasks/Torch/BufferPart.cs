using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>Neighbouring tensors in a flat buffer that have the same age. Unless a later stage has added tensors, a buffer is one part.</summary>
/// <param name="Offset">Index of the first element.</param>
/// <param name="Length">Number of elements, including gaps.</param>
/// <param name="First">Name of the first tensor.</param>
internal sealed record BufferPart(int Offset, int Length, string First)
{
    /// <summary>Splits a buffer wherever a tensor has another key than the one before.</summary>
    /// <param name="key">Gets a tensor's name.</param>
    public static List<BufferPart> Split<T>(TensorLayout layout, Func<string, T> key)
    {
        List<BufferPart> parts = [];
        foreach (var (tensor, offset) in layout.Tensors.Zip(layout.Offsets))
        {
            if (parts is [.., var last])
            {
                if (Equals(key(last.First), key(tensor.Name)))
                {
                    continue;
                }

                parts[^1] = last with { Length = offset - last.Offset };
            }

            parts.Add(new(offset, layout.Length - offset, tensor.Name));
        }

        return parts;
    }

    /// <summary>Returns this part of a buffer. A view belongs to the caller's dispose scope.</summary>
    public Tensor Select(Tensor buffer) =>
        Length == buffer.NumberOfElements ? buffer : buffer.narrow(0, Offset, Length);
}
