using System.Runtime.InteropServices;
using DivCo.Platform;
using static TorchSharp.torch;

#pragma warning disable RS0030 // This class tests libtorch itself, before a ComputeDevice exists.

namespace DivCo.Tasks.Torch;

/// <summary>
/// Tests a device with two small computations whose results are known: a convolution with its gradient, and an upload like those of training. The
/// tests show whether libtorch's objects have the memory layout that TorchSharp was compiled for, and whether a GPU can run kernels at all.
/// </summary>
internal static class DeviceCheck
{
    /// <summary>cuDNN may convolve with a Fourier or a Winograd transform, which rounds even these sums.</summary>
    private const float Tolerance = 0.05f;

    private static readonly float[] _gradient = [1, 2, 1, 2, 4, 2, 1, 2, 1];
    private static readonly float[] _pixels = [1, 2, 3, 4, 5, 6, 7, 8, 9];
    private static readonly float[] _mirrored = [3, 2, 1, 6, 5, 4, 9, 8, 7];

    /// <returns>A description of the first wrong result. Null if all are correct.</returns>
    public static string? FindFailure(Device device)
    {
        using var scope = NewDisposeScope();
        try
        {
            using var image = ones([1, 1, 3, 3], float32, device, requires_grad: true);
            using var kernel = ones([1, 1, 2, 2], float32, device, requires_grad: true);
            var output = nn.functional.conv2d(image, kernel);
            autograd.backward([output], [ones_like(output)]);
            var uploaded = new ComputeDevice(device, "").From<float>(_pixels, 1, 1, 3, 3);
            if (!Numbers(uploaded.flip(3)).SequenceEqual(_mirrored))
            {
                return "an image that was uploaded and mirrored came back with wrong pixels";
            }

            return
                output.dtype == ScalarType.Float32
                && output.shape.SequenceEqual([1, 1, 2, 2])
                && output.stride().SequenceEqual([4, 4, 2, 1])
                && IsNear(output.detach(), [4, 4, 4, 4])
                && IsNear(image.grad!, _gradient)
                ? null
                : "a convolution of ones gave wrong numbers";
        }
        catch (Exception e) when (e is ExternalException or InvalidOperationException or NotImplementedException)
        {
            return TorchError.Describe(e);
        }
    }

    /// <summary>
    /// Returns true if convolutions are correct when the number of channels isn't a multiple of eight. oneDNN computes channels in groups of eight.
    /// If oneDNN 3.7 doesn't know the sizes of the processor's caches (see <see cref="OneDnnCaches"/>), it clears some of the weights and reads
    /// uninitialised memory.
    /// </summary>
    public static bool PadsChannels()
    {
        const int channels = 14;
        using var scope = NewDisposeScope();
        return Array.TrueForAll(
            Numbers(nn.functional.conv_transpose2d(ones(2, channels, 1, 1), ones(channels, 8, 4, 4))),
            sum => sum == channels
        );
    }

    private static bool IsNear(Tensor tensor, float[] expected) =>
        Numbers(tensor).Zip(expected).All(pair => Math.Abs(pair.First - pair.Second) <= Tolerance);

    private static float[] Numbers(Tensor tensor) => ComputeDevice.Read<float>(tensor);
}
