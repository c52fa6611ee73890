using System.Globalization;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;
using DivCo.Training.Steps;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Trials;

/// <summary>Classification of a device's errors: out of memory, an error that must repeat, or a GPU that this process can't use any more.</summary>
internal static partial class DeviceFailure
{
    private const string Remedies =
        "to keep less in the device's memory at a time, raise trial.shards; to use less memory overall, lower trial.batch_size or trial.model.width";

    // Out-of-memory messages of code that allocates memory without libtorch's allocators.
    private static readonly string[] _short =
    [
        "CUDA error: out of memory",
        "CUBLAS_STATUS_ALLOC_FAILED",
        "CUDNN_STATUS_ALLOC_FAILED",
        "ALLOCATION_FAILED",
        "std::bad_alloc",
    ];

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
                var reason = TorchError.Describe(e);
                return IsOutOfMemory(reason) ? null : reason;
            }
        }
    }

    /// <summary>
    /// Decides whether a worker may retry after a failure. If the device ran out of memory while it kept the activations of
    /// several shards, the next attempt keeps only one shard's activations at a time. That's slower but gives the same weights.
    /// </summary>
    /// <param name="shards">Number of shards that the device computes in each update.</param>
    /// <param name="activations">Which activations the failed attempt kept in memory.</param>
    /// <returns>How the worker's attempt ended, the reason as text, and which activations the next attempt keeps in memory.</returns>
    public static (QuorumExit Exit, string Reason, ActivationMemory Next) Classify(
        Exception failure,
        int shards,
        ActivationMemory activations
    )
    {
        var message = TorchError.Describe(failure);
        if (failure is not OutOfMemoryException && !IsOutOfMemory(message))
        {
            return (TorchError.MustRepeat(failure) ? QuorumExit.Refused : QuorumExit.Failed, message, activations);
        }

        var reason = Explain(message);
        return shards > 1 && activations == ActivationMemory.AllShards
            ? (
                QuorumExit.Failed,
                $"{reason}; retrying with the activations of one shard at a time (to start that way, set resources.activation_memory: one_shard)",
                ActivationMemory.OneShard
            )
            : (QuorumExit.Refused, $"{reason}; {Remedies}", activations);
    }

    // libtorch 2.10 starts the message with "CUDA out of memory", later versions with "Out of memory".
    [GeneratedRegex(
        @"[Oo]ut of memory\. Tried to allocate (?<asked>[0-9.]+ \w+)(\..*?total capacity of (?<total>[0-9.]+ \w+) of which (?<free>[0-9.]+ \w+) is free)?",
        RegexOptions.Singleline
    )]
    private static partial Regex GpuMemory();

    public static bool IsOutOfMemory(Exception failure) => IsOutOfMemory(TorchError.Describe(failure));

    private static bool IsOutOfMemory(string message) =>
        GpuMemory().IsMatch(message)
        || CpuMemory().IsMatch(message)
        || Array.Exists(_short, words => message.Contains(words, StringComparison.Ordinal));

    /// <summary>Returns a short message with the requested and free memory, as far as libtorch reports them.</summary>
    private static string Explain(string message)
    {
        var (gpu, cpu) = (GpuMemory().Match(message), CpuMemory().Match(message));
        if (gpu.Groups["free"].Success)
        {
            return $"out of GPU memory: needed {gpu.Groups["asked"].Value}, but only {gpu.Groups["free"].Value} of {gpu.Groups["total"].Value} is free";
        }

        return cpu.Success
            ? $"out of memory: a single allocation needed {double.Parse(cpu.Groups["asked"].ValueSpan, CultureInfo.InvariantCulture) / (1 << 20):0} MiB"
            : $"the device is out of memory ({message})";
    }

    [GeneratedRegex("can't allocate memory: you tried to allocate (?<asked>[0-9]+) bytes")]
    private static partial Regex CpuMemory();
}
