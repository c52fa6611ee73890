using TorchSharp;
using static TorchSharp.torch;

#pragma warning disable RS0030 // Other code must use this class instead of the banned symbols.

namespace DivCo.Tasks.Torch;

/// <summary>
/// A tensor in host memory, to be filled and then passed to <see cref="ComputeDevice.Upload"/>. libtorch allocates it with an alignment of 64 bytes,
/// because the alignment affects the bits of the results. <c>torch.tensor(array)</c> would use the array's own memory, which may be aligned
/// differently.
/// </summary>
/// <typeparam name="T">float, double or long.</typeparam>
/// <param name="shape">Shape of the tensor. Its elements are uninitialised.</param>
internal readonly struct HostTensor<T>(params ReadOnlySpan<long> shape)
    where T : unmanaged
{
    public Tensor Tensor { get; } =
        empty(
            shape,
            default(T) switch
            {
                float => ScalarType.Float32,
                double => ScalarType.Float64,
                _ => ScalarType.Int64,
            },
            new Device(DeviceType.CPU, -1)
        );

    /// <summary>The elements. Valid until the tensor is disposed.</summary>
    public Span<T> Values => LibTorch.Elements<T>(Tensor);
}
