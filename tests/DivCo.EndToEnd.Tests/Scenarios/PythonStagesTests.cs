namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_stages.py.</summary>
public sealed class PythonStagesTests
{
    [Fact]
    [Trait("speed", "slow")]
    public async Task Only_code_that_an_update_can_reach_identifies_a_training()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_stages.py", "Identities");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("NewWeights")]
    [InlineData("Schedules")]
    [InlineData("Measuring")]
    public async Task In_a_later_stage(string tests)
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_stages.py", tests);
    }
}
