using System.Globalization;
using System.Text.RegularExpressions;
using DivCo.Cluster.Storage;
using DivCo.Training.Steps;

namespace DivCo.Cluster.Trials;

/// <summary>Classification of libtorch's errors by their messages: out of memory, or a GPU that this process can't use any more.</summary>
internal static partial class DeviceFailure
{
    private const string Remedies =
        "to keep less in the device's memory at a time, raise trial.shards; to use less memory overall, lower trial.batch_size or trial.model.width";

    // Out-of-memory messages of NVIDIA's libraries, which allocate GPU memory without libtorch.
    private static readonly string[] _short =
    [
        "CUDA error: out of memory",
        "CUBLAS_STATUS_ALLOC_FAILED",
        "CUDNN_STATUS_ALLOC_FAILED",
    ];

    // CUDA calls these errors sticky: after one of them, every later call in the process fails too.
    private static readonly string[] _sticky =
    [
        "illegal memory access",
        "illegal instruction",
        "misaligned address",
        "invalid program counter",
        "unspecified launch failure",
        "launch timed out",
        "hardware stack error",
        "device-side assert",
        "uncorrectable ECC error",
        "uncorrectable NVLink error",
        "operation not supported on global/shared address space",
    ];

    /// <summary>Returns true if all later calls to this GPU will fail too, so that the process must exit.</summary>
    public static bool IsLostGpu(string message) =>
        message.Contains("CUDA error", StringComparison.Ordinal)
        && _sticky.Any(words => message.Contains(words, StringComparison.OrdinalIgnoreCase));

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
        if (failure is not OutOfMemoryException && !IsOutOfMemory(failure.Message))
        {
            return (QuorumExit.Failed, failure.Message, activations);
        }

        var reason = Explain(failure.Message);
        return shards > 1 && activations == ActivationMemory.AllShards
            ? (
                QuorumExit.Failed,
                $"{reason}; retrying with the activations of one shard at a time (to start that way, set resources.activation_memory: one_shard)",
                ActivationMemory.OneShard
            )
            : (QuorumExit.Refused, $"{reason}; {Remedies}", activations);
    }

    /// <summary>Restarts the server, since no call to this GPU can succeed in this process any more.</summary>
    public static void RequestRestart(string device, string message) =>
        Supervisor.RequestRestart(
            $"the GPU of {device} no longer works in this process ({message.Split('\n')[0]})",
            canSave: false
        );

    // libtorch 2.10 starts the message with "CUDA out of memory", later versions with "Out of memory".
    [GeneratedRegex(
        @"[Oo]ut of memory\. Tried to allocate (?<asked>[0-9.]+ \w+)(\..*?total capacity of (?<total>[0-9.]+ \w+) of which (?<free>[0-9.]+ \w+) is free)?",
        RegexOptions.Singleline
    )]
    private static partial Regex GpuMemory();

    public static bool IsOutOfMemory(Exception failure) => IsOutOfMemory(failure.Message);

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
            : "the device is out of memory";
    }

    [GeneratedRegex("can't allocate memory: you tried to allocate (?<asked>[0-9]+) bytes")]
    private static partial Regex CpuMemory();
}
