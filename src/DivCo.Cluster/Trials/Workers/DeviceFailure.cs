using System.Runtime.InteropServices;
using DivCo.Training.Hardware;

namespace DivCo.Cluster.Trials;

/// <summary>Classification of a device's errors: an error that must repeat, or a GPU that this process can't use any more.</summary>
internal static class DeviceFailure
{
    /// <summary>Decides whether a worker may retry after a failure. <see cref="ShortageLimit"/> bounds the retries after a lack of memory.</summary>
    /// <returns>How the worker's attempt ended, and the reason in one line.</returns>
    public static (QuorumExit Exit, string Reason) Classify(Exception failure)
    {
        if (TorchError.FindShortage(failure) is { } shortage)
        {
            return (QuorumExit.Failed, shortage);
        }

        return (TorchError.MustRepeat(failure) ? QuorumExit.Refused : QuorumExit.Failed, TorchError.Describe(failure));
    }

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
                return TorchError.FindShortage(e) is null ? TorchError.Describe(e) : null;
            }
        }
    }
}
