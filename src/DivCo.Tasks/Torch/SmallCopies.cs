using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// Copies the buffers of a user's module, which each of its calls needs. Most have a few numbers, so on a CPU, libtorch's operator would take far
/// longer than the copy itself.
/// </summary>
internal static class SmallCopies
{
    /// <summary>Returns a copy of a constant, with this type.</summary>
    public static Tensor Create(Tensor values, ScalarType type)
    {
        if (type != float32 || !IsPlain(values))
        {
            return values.to_type(type, copy: true);
        }

        var copy = ComputeDevice.Cpu.Empty(values.Shape);
        LibTorch.Elements<float>(values).CopyTo(LibTorch.Elements<float>(copy));
        return copy;
    }

    /// <summary>Overwrites a constant that no graph has saved.</summary>
    public static void Copy(Tensor from, Tensor to)
    {
        if (IsPlain(from) && IsPlain(to) && from.NumberOfElements == to.NumberOfElements)
        {
            LibTorch.Elements<float>(from).CopyTo(LibTorch.Elements<float>(to));
            return;
        }

        to.copy_(from);
    }

    private static bool IsPlain(Tensor tensor) =>
        tensor is { device_type: DeviceType.CPU, dtype: ScalarType.Float32 } && tensor.is_contiguous();
}
