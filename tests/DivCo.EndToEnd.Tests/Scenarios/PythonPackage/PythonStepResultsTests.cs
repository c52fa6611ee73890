namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_step_results.py.</summary>
public sealed class PythonStepResultsTests
{
    [Fact]
    public async Task A_first_call_trains_an_own_step()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_step_results.py", "FirstStep");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Commands")]
    [InlineData("Sounds")]
    [InlineData("Searches")]
    [InlineData("HeldOutRows")]
    public async Task With_an_own_step(string tests)
    {
        TestPython.Require("pandas");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_step_results.py", tests);
    }
}
