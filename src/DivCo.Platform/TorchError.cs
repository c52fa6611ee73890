using System.ComponentModel;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;

namespace DivCo.Platform;

/// <summary>
/// The errors of libtorch. A message has one line with the reason. The rest is a C++ stack, and hints that name other errors.
/// So only the reason may be searched or shown.
/// </summary>
public static partial class TorchError
{
    // Out-of-memory messages of code that allocates memory without libtorch's allocators.
    private static readonly string[] _oomPhrases =
    [
        "CUDA error: out of memory",
        "CUBLAS_STATUS_ALLOC_FAILED",
        "CUDNN_STATUS_ALLOC_FAILED",
        "ALLOCATION_FAILED",
        "std::bad_alloc",
    ];

    /// <summary>Returns the line with the reason. For an error from elsewhere, returns its whole message.</summary>
    public static string Describe(Exception error) =>
        IsFromLibtorch(error) ? error.Message.TrimStart().Split('\n')[0] : error.Message;

    /// <summary>Returns a short message with the requested and the free memory, as far as the error has them. Null unless memory ran out.</summary>
    public static string? FindOutOfMemory(Exception error)
    {
        var message = Describe(error);
        var gpu = GpuMemory().Match(message);
        if (gpu.Groups["free"].Success)
        {
            return $"out of GPU memory: needed {gpu.Groups["asked"].Value}, but only {gpu.Groups["free"].Value} of {gpu.Groups["total"].Value} is free";
        }

        if (FailedMemoryReport().IsMatch(message))
        {
            return "out of GPU memory; libtorch can't say how much is missing, because NVML doesn't answer here";
        }

        if (CpuMemory().Match(message) is { Success: true } cpu)
        {
            var mebibytes = double.Parse(cpu.Groups["asked"].ValueSpan, CultureInfo.InvariantCulture) / (1 << 20);
            return $"out of memory: a single allocation needed {mebibytes:0} MiB";
        }

        var isOutOfMemory =
            gpu.Success
            || error is OutOfMemoryException
            || Array.Exists(_oomPhrases, words => message.Contains(words, StringComparison.Ordinal));
        return isOutOfMemory ? $"the device is out of memory ({message})" : null;
    }

    public static bool IsFromLibtorch(Exception error) => error is ExternalException and not Win32Exception;

    // libtorch 2.10 starts the message with "CUDA out of memory", later versions with "Out of memory".
    [GeneratedRegex(
        @"[Oo]ut of memory\. Tried to allocate (?<asked>[0-9.]+ \w+)(\..*?total capacity of (?<total>[0-9.]+ \w+) of which (?<free>[0-9.]+ \w+) is free)?",
        RegexOptions.Singleline
    )]
    private static partial Regex GpuMemory();

    // Before libtorch reports a lack of memory, it asks NVML for the GPU's processes, and asserts that this works. It doesn't in a container with a
    // MIG instance, after an update of the driver, or if an old driver lacks a function.
    [GeneratedRegex("NVML_SUCCESS == .*CUDACachingAllocator|INTERNAL ASSERT FAILED.*Can't find nvml")]
    private static partial Regex FailedMemoryReport();

    [GeneratedRegex("can't allocate memory: you tried to allocate (?<asked>[0-9]+) bytes")]
    private static partial Regex CpuMemory();
}
