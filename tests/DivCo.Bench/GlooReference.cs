using System.Diagnostics;

namespace DivCo.Bench;

/// <summary>Measures gloo, PyTorch's all-reduce between processes, for comparison. Requires python3 with the package torch.</summary>
internal static class GlooReference
{
    private const string Script = "gloo.py";
    private static readonly string[] _pythons =
    [
        Environment.GetEnvironmentVariable("DIVCO_TEST_PYTHON") ?? "python3",
        "/usr/bin/python3",
    ];

    /// <returns>The processes, and the version of PyTorch. If PyTorch isn't installed, null and a message that says so.</returns>
    public static async Task<(BenchProcesses? Ranks, string Version)> StartAsync(
        int ranks,
        long bytes,
        CancellationToken cancel
    )
    {
        var python = _pythons.FirstOrDefault(HasTorch);
        if (python is null)
        {
            return (null, "PyTorch isn't installed; set DIVCO_TEST_PYTHON to a Python that has it");
        }

        var script = Path.Combine(AppContext.BaseDirectory, Script);
        var port = FreePorts.Take();
        var (processes, answers) = await BenchProcesses.StartAsync(
            ranks,
            rank =>
                BenchProcess.Start(
                    $"gloo's rank {rank}",
                    python,
                    [script, $"{rank}", $"{ranks}", $"{port}", $"{bytes}"],
                    new Dictionary<string, string> { ["GLOO_SOCKET_IFNAME"] = "lo", ["OMP_NUM_THREADS"] = "1" }
                ),
            cancel
        );
        return (processes, $"torch {answers[0].GetProperty("version").GetString()}");
    }

    private static bool HasTorch(string python)
    {
        try
        {
            using var probe = Process.Start(
                new ProcessStartInfo(python, ["-c", "import torch.distributed"])
                {
                    RedirectStandardError = true,
                    RedirectStandardOutput = true,
                }
            )!;
            probe.WaitForExit();
            return probe.ExitCode == 0;
        }
        catch (System.ComponentModel.Win32Exception)
        {
            return false;
        }
    }
}
