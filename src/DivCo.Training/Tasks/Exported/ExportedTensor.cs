using System.Runtime.InteropServices;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>A tensor in an archive.</summary>
/// <param name="Pieces">The elements in row-major order, little-endian. Each enumeration reads them from the file.</param>
/// <param name="IsTrained">True if the tensor requires gradients.</param>
/// <param name="Location">File and offset of the data. Two tensors with the same location are the same tensor.</param>
internal sealed record ExportedTensor(
    ScalarType Type,
    long[] Shape,
    IEnumerable<ReadOnlyMemory<byte>> Pieces,
    bool IsTrained,
    string Location
)
{
    private ReadOnlySpan<float> Floats => MemoryMarshal.Cast<byte, float>(Values);

    /// <summary>All elements. They stay in memory, so this is only for tensors that aren't trained.</summary>
    private byte[] Values => field ??= [.. Pieces.SelectMany(piece => piece.ToArray())];

    /// <summary>Reads the elements of a float32 tensor. Each piece overwrites the previous one.</summary>
    public IEnumerable<ReadOnlyMemory<float>> ReadFloats()
    {
        float[]? buffer = null;
        foreach (var piece in Pieces)
        {
            buffer ??= new float[piece.Length / sizeof(float)];
            piece.Span.CopyTo(MemoryMarshal.AsBytes(buffer.AsSpan()));
            yield return buffer.AsMemory(0, piece.Length / sizeof(float));
        }
    }

    /// <summary>Creates a new tensor with these values.</summary>
    public Tensor ToTensor(ComputeDevice device) =>
        Type == ScalarType.Float32 ? device.From(Floats, Shape) : device.From<long>(Numbers, Shape).to(Type);

    /// <summary>Returns the values as float32. Integers are converted.</summary>
    public float[] ToFloats() =>
        Type == ScalarType.Float32 ? Floats.ToArray() : Array.ConvertAll(Numbers, number => (float)number);

    private long[] Numbers =>
        Type switch
        {
            ScalarType.Int64 => MemoryMarshal.Cast<byte, long>(Values).ToArray(),
            ScalarType.Int32 => Array.ConvertAll(MemoryMarshal.Cast<byte, int>(Values).ToArray(), number =>
                (long)number
            ),
            _ => Array.ConvertAll(Values, number => (long)number),
        };
}
