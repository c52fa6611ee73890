using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>The decision to apply or to skip an update, as scalars on the device. Kernels read it there, so the host never waits for it.</summary>
/// <param name="IsApplied">A bool.</param>
/// <param name="IsSkipped">The opposite bool.</param>
/// <param name="FoundInf"><paramref name="IsSkipped"/> as float32, for libtorch's fused optimizers.</param>
internal sealed record UpdateVerdict(Tensor IsApplied, Tensor IsSkipped, Tensor FoundInf)
{
    /// <summary>Returns the verdict that skips an update unless some numbers are finite. The caller's dispose scope owns its tensors.</summary>
    /// <param name="magnitudes">Numbers that aren't negative.</param>
    public static UpdateVerdict Create(Tensor magnitudes)
    {
        // The maximum is NaN if any number is, and NaN isn't less than anything.
        var isApplied = magnitudes.max().lt(double.PositiveInfinity);
        var isSkipped = isApplied.logical_not();
        return new(isApplied, isSkipped, isSkipped.to(float32));
    }
}
