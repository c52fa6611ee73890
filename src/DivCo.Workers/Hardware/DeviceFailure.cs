using System.Runtime.InteropServices;
using DivCo.Platform;

namespace DivCo.Workers;

/// <summary>The errors of a device in libtorch.</summary>
public static class DeviceFailure
{
    /// <summary>Returns the reason for a failure in one line.</summary>
    public static string Describe(Exception failure) =>
        TorchError.FindOutOfMemory(failure) ?? TorchError.Describe(failure);

    /// <summary>
    /// Returns the error with which every call to a GPU fails, so that the process must exit. Null if the device still computes. The error that ended
    /// the training can't decide this: cuDNN and cuBLAS report a lost GPU like any other failure.
    /// </summary>
    /// <param name="compute">Computes something small on the device.</param>
    public static string? FindLoss(Action compute)
    {
        // CUDA may report an earlier error once more, so only the second attempt counts.
        return Try() is null ? null : Try();

        string? Try()
        {
            try
            {
                compute();
                return null;
            }
            catch (ExternalException e)
            {
                return TorchError.FindOutOfMemory(e) is null ? TorchError.Describe(e) : null;
            }
        }
    }
}
