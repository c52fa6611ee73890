using System.Diagnostics;

namespace DivCo.Tests;

/// <summary>Lets child processes run on null GPUs. The first use installs and builds the null GPU if that is necessary.</summary>
internal static class NullGpus
{
    private const int MissingTool = 77;
    private static readonly TimeSpan _deadline = TimeSpan.FromHours(1);

    private static readonly string[] _variables =
    [
        "LD_PRELOAD",
        "LD_LIBRARY_PATH",
        "PATH",
        "DIVCO_LIBTORCH",
        "OMP_NUM_THREADS",
        "PYTORCH_KERNEL_CACHE_PATH",
    ];

    private static readonly Lazy<(string[] Values, string? Missing)> _installed = new(Install);

    /// <summary>The path of tests/null-gpu.</summary>
    public static string Folder { get; } = FindFolder(new DirectoryInfo(AppContext.BaseDirectory));

    /// <summary>The reason why this machine can't have null GPUs, and what to do. Null if it has them.</summary>
    public static string? Missing => _installed.Value.Missing;

    /// <summary>A Python with PyTorch 2.10 for CUDA 12.9. Null if the user hasn't named one.</summary>
    public static string? Python => Environment.GetEnvironmentVariable("DIVCO_TEST_CUDA_PYTHON");

    /// <summary>Returns the environment variables with which a process runs on null GPUs.</summary>
    /// <param name="logFolder">An existing folder, for <see cref="NullGpuLog.Read"/>.</param>
    /// <exception cref="InvalidOperationException">The null GPU is missing or can't be built.</exception>
    public static Dictionary<string, string> Variables(int count, string logFolder) =>
        Missing is not null
            ? throw new InvalidOperationException(Missing)
            : new(_variables.Zip(_installed.Value.Values, KeyValuePair.Create))
            {
                ["NULLGPU_COUNT"] = $"{count}",
                ["NULLGPU_LOG"] = logFolder,
            };

    private static (string[] Values, string? Missing) Install()
    {
        using var process = Process.Start(
            new ProcessStartInfo(Path.Combine(Folder, "run"), ["printenv", .. _variables])
            {
                RedirectStandardOutput = true,
                RedirectStandardError = true,
            }
        )!;
        var output = process.StandardOutput.ReadToEndAsync();
        var errors = process.StandardError.ReadToEndAsync();
        if (!process.WaitForExit(_deadline))
        {
            process.Kill(entireProcessTree: true);
            throw new TimeoutException($"tests/null-gpu/install didn't end within {_deadline}");
        }

        return process.ExitCode switch
        {
            0 => (output.GetAwaiter().GetResult().Split('\n'), null),
            MissingTool => ([], errors.GetAwaiter().GetResult().Trim()),
            _ => throw new InvalidOperationException(
                $"tests/null-gpu/install failed: {errors.GetAwaiter().GetResult()}"
            ),
        };
    }

    private static string FindFolder(DirectoryInfo? above)
    {
        var folder = Path.Combine(
            above?.FullName ?? throw new DirectoryNotFoundException("this program isn't inside the repository"),
            "null-gpu"
        );
        return Directory.Exists(folder) ? folder : FindFolder(above.Parent);
    }
}
