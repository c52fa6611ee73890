using DivCo.Engine.RandomNumbers;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// Noise that is drawn on the device, because a step can need millions of numbers. It uses the same random bits as noise drawn
/// on the host, but the results can differ in the last bit.
/// </summary>
internal static class DeviceNoise
{
    private static readonly double _sqrt2 = Math.Sqrt(2);

    /// <summary>Returns the key of a step's noise, in host memory. Kernels read it from the device, so that their arguments are the same in each step.</summary>
    public static Tensor CreateKey(ulong seed, int step) =>
        ComputeDevice.Cpu.From<long>([step, unchecked((long)seed)], 2);

    /// <summary>Draws several vectors for each sample.</summary>
    /// <param name="key">The result of <see cref="CreateKey"/>, on the device.</param>
    /// <param name="first">Position of the first sample in the global batch.</param>
    /// <param name="indices">Number of vectors for each sample.</param>
    /// <returns>[indices, samples, length], float32.</returns>
    public static Tensor Draw(Tensor key, StreamPurpose purpose, int first, int samples, int indices, int length)
    {
        var pairs = (length + 1) / 2;
        using var uniform = PhiloxOperator.Apply(key, purpose, first, samples, indices, pairs);

        // The normal number is the quantile at u: sqrt(2) * erfinv(2 u - 1).
        return uniform.erfinv_().mul_(_sqrt2).to(float32).narrow(2, 0, length);
    }
}
