namespace DivCo.Sweeps.Settings;

/// <summary>The precision of convolutions and matrix products. All other arithmetic is float32 or higher.</summary>
public enum Precision
{
    /// <summary>
    /// PyTorch's default: on NVIDIA GPUs since Ampere, the inputs of convolutions are rounded to a 10-bit mantissa. Matrix products use float32, and
    /// so does everything on a CPU.
    /// </summary>
    Tf32,

    /// <summary>Inputs and results are float32.</summary>
#pragma warning disable CA1720 // The spec uses this name.
    Float32,
#pragma warning restore CA1720

    /// <summary>Inputs and results are bfloat16, with a 7-bit mantissa.</summary>
    Bf16,
}
