namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Runs the tests in tests/python. The package drives the program that was built in this repository. Each file has its own test class, so that
/// the files run side by side.
/// </summary>
internal static class PythonTestFile
{
    /// <summary>
    /// In tests, divco uses AVX2, and PyTorch would use AVX-512 where it can. The two round differently, which changes
    /// CycleGAN's gradients by 2.5e-4 within two steps. With the same kernels, they are equal.
    /// </summary>
    public static void GivePyTorchOurKernels(Scenario scenario)
    {
        scenario.Environment["ATEN_CPU_CAPABILITY"] = "avx2";
        scenario.Environment["MKL_CBWR"] = "AVX2";
        scenario.Environment["ONEDNN_MAX_CPU_ISA"] = "AVX2";
    }

    public static async Task Run(Scenario scenario, string file, params string[] tests)
    {
        TestPython.Require("torch", "safetensors", "PIL");
        var python = scenario.Start(
            "python",
            TestPython.Program,
            [Path.Combine(Installation.Repository, "tests/python", file), .. tests],
            null,
            new("PYTHONPATH", Installation.PythonPath),
            new("OMP_NUM_THREADS", "1")
        );
        Assert.True(await python.WaitForExit(6 * Deadline.Training) == 0, $"{python}");
        Assert.Equal("OK", python.Errors.Lines[^1]); // nothing was skipped
    }
}
