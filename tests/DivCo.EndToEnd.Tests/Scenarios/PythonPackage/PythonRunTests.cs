namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_run.py.</summary>
public sealed class PythonRunTests
{
    [Fact]
    public async Task A_first_call_trains_own_networks()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_run.py", "FirstRun");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Budgets")]
    [InlineData("Errors")]
    [InlineData("Tasks")]
    [InlineData("Interruptions")]
    public async Task On_this_machine(string tests)
    {
        TestPython.Require("pandas");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_run.py", tests);
    }
}
