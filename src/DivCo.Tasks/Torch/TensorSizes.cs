using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// Reads a tensor's sizes straight from libtorch. TorchSharp's <c>shape</c> creates a native callback each time, which takes longer than most
/// operators on small tensors.
/// </summary>
internal static unsafe class TensorSizes
{
    private static readonly nint _dimensions = LibTorch.Symbol("aoti_torch_get_dim");
    private static readonly nint _sizes = LibTorch.Symbol("aoti_torch_get_sizes");
    private static readonly nint _strides = LibTorch.Symbol("aoti_torch_get_strides");

    extension(Tensor tensor)
    {
        public long[] Shape => Read(_sizes, tensor);

        public long[] Strides => Read(_strides, tensor);
    }

    /// <summary>These functions only read a field, so the calls needn't let the garbage collector run meanwhile.</summary>
    private static long[] Read(nint function, Tensor tensor)
    {
        long dimensions;
        long* values;
        var count = (delegate* unmanaged[SuppressGCTransition]<nint, long*, int>)_dimensions;
        var locate = (delegate* unmanaged[SuppressGCTransition]<nint, long**, int>)function;
        LibTorch.Check(count(tensor.Handle, &dimensions), "a tensor's dimensions");
        LibTorch.Check(locate(tensor.Handle, &values), "a tensor's sizes");
        return new ReadOnlySpan<long>(values, (int)dimensions).ToArray();
    }
}
