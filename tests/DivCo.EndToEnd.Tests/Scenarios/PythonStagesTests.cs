namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_stages.py.</summary>
public sealed class PythonStagesTests
{
    [Fact]
    [Trait("speed", "slow")]
    public async Task New_weights_start_as_in_a_plain_loop()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_stages.py", "NewWeights");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Schedules")]
    public async Task In_a_later_stage(string tests)
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_stages.py", tests);
    }
}
