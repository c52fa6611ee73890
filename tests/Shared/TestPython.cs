using System.Diagnostics;

namespace DivCo.Tests;

/// <summary>Runs Python code that can import our package. <c>tests/run --ci</c> and <c>--all</c> provide a Python with the packages that their tests need.</summary>
internal static class TestPython
{
    private const string Variable = "DIVCO_TEST_PYTHON";
    private const string Default = "/usr/bin/python3";

    private static readonly TimeSpan _deadline = TimeSpan.FromMinutes(10);
    private static readonly string? _chosen = Environment.GetEnvironmentVariable(Variable);

    public static string Program => _chosen ?? Default;

    /// <summary>Skips the test if the system's Python lacks a package. A Python that was chosen on purpose must have all of them.</summary>
    public static void Require(params string[] packages)
    {
        const string FindAll =
            "import importlib.util, sys; sys.exit(not all(map(importlib.util.find_spec, sys.argv[1:])))";
        Assert.SkipWhen(
            _chosen is null && (!File.Exists(Default) || Execute(".", ["-c", FindAll, .. packages]).ExitCode != 0),
            $"needs Python with {string.Join(", ", packages)}; run tests/run --ci or --all, or set {Variable}"
        );
    }

    /// <summary>Runs a script in a folder. Fails the test if the script fails.</summary>
    public static void Run(string folder, string script)
    {
        File.WriteAllText(Path.Combine(folder, "run.py"), script);
        var (exitCode, errors) = Execute(folder, ["run.py"]);
        Assert.True(exitCode == 0, errors);
    }

    private static (int ExitCode, string Errors) Execute(string folder, string[] arguments)
    {
        using var process = Process.Start(
            new ProcessStartInfo(Program, arguments)
            {
                WorkingDirectory = folder,
                RedirectStandardError = true,
                Environment =
                {
                    ["PYTHONPATH"] = Path.Combine(AppContext.BaseDirectory, "Python"),
                    ["OMP_NUM_THREADS"] = "1",
                    ["LD_PRELOAD"] = "", // PyTorch for CPUs can't run on null GPUs
                },
            }
        )!;
        var errors = process.StandardError.ReadToEndAsync();
        if (!process.WaitForExit(_deadline))
        {
            process.Kill(entireProcessTree: true);
            Assert.Fail($"Python didn't end within {_deadline}");
        }

        return (process.ExitCode, errors.GetAwaiter().GetResult());
    }
}
