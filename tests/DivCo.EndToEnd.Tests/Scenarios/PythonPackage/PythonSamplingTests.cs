namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_sampling.py.</summary>
public sealed class PythonSamplingTests
{
    [Fact]
    [Trait("speed", "slow")]
    public async Task A_child_makes_samples_and_leaves_no_trace_in_its_training()
    {
        TestPython.Require("numpy");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_sampling.py", "Sessions", "Measuring");
    }
}
