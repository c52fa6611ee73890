namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of the null GPU itself, on which the tests of the GPU code rely.</summary>
public sealed class NullGpuTests
{
    private const int NoDevice = 100,
        InvalidDevice = 101;

    [Theory]
    [InlineData("2,0", 0, "2,0")]
    [InlineData("1,7,2", 0, "1")]
    [InlineData("GPU-a3a3a3a3-a3a3-a3a3-a3a3-a3a3a3a3a3a3,GPU-a1", 0, "3,1")]
    [InlineData("GPU-a", NoDevice, "")]
    [InlineData("", NoDevice, "")]
    [InlineData("1,1", InvalidDevice, "")]
    public async Task The_driver_reads_the_visible_GPUs_when_it_starts(string variable, int code, string visible)
    {
        const string Script = """
            import ctypes, os, sys
            driver = ctypes.CDLL("libcuda.so.1")
            os.environ["CUDA_VISIBLE_DEVICES"] = sys.argv[1]
            sys.exit(driver.cuInit(0))
            """;
        await using var scenario = new Scenario();
        scenario.UseNullGpus(4);
        Assert.Equal(code, await scenario.Start("python", "python3", ["-c", Script, variable]).WaitForExit());
        Assert.Equal(visible, Assert.Single(scenario.GpuLog.Events).Text);
    }
}
