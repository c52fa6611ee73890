namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs tests/python/test_loops.py.</summary>
public sealed class PythonLoopsTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task The_step_of_the_guide_trains_as_its_loops_in_PyTorch_Lightning_and_Accelerate()
    {
        TestPython.Require("lightning", "accelerate");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_loops.py");
    }
}
