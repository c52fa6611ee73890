using System.Runtime.InteropServices;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests;

/// <summary>
/// Access to the memory of CPU tensors. The last bits of a result depend on the alignment of the inputs, so libtorch must allocate
/// all inputs of kernels, aligned to 64 bytes. <c>torch.tensor(array)</c> would use the array's own memory, whose alignment varies.
/// </summary>
internal static class TensorMemory
{
    /// <summary>Returns a new float32 tensor with a copy of <paramref name="values"/>.</summary>
    public static Tensor Float32(ReadOnlySpan<float> values, params ReadOnlySpan<long> shape)
    {
        var tensor = empty(shape, float32);
        values.CopyTo(Floats(tensor));
        return tensor;
    }

    /// <summary>Returns a new float64 tensor with a copy of <paramref name="values"/>.</summary>
    public static Tensor Float64(ReadOnlySpan<double> values)
    {
        var tensor = empty([values.Length], float64);
        values.CopyTo(Doubles(tensor));
        return tensor;
    }

    /// <summary>Returns the elements of a contiguous float32 tensor. The span is valid as long as the tensor is.</summary>
    public static Span<float> Floats(Tensor tensor) => MemoryMarshal.Cast<byte, float>(tensor.bytes);

    /// <summary>Returns the elements of a contiguous float64 tensor. The span is valid as long as the tensor is.</summary>
    public static Span<double> Doubles(Tensor tensor) => MemoryMarshal.Cast<byte, double>(tensor.bytes);
}

/// <summary>Access to the values of flat buffers on the CPU.</summary>
internal static class FlatMemory
{
    extension(FlatTensors tensors)
    {
        public Span<float> Values => TensorMemory.Floats(tensors.Buffer);

        public Span<float> ValuesOf(int tensor) =>
            tensors.Values.Slice(tensors.Layout.Offsets[tensor], tensors.Layout.Tensors[tensor].Length);
    }
}
