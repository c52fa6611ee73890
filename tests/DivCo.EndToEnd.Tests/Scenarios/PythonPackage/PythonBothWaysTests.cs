namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_both_ways.py.</summary>
public sealed class PythonBothWaysTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task Built_in_tasks_and_Python_steps_have_the_same_features()
    {
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_PYTHON"] = TestPython.Program;
        await PythonTestFile.Run(scenario, "test_both_ways.py");
    }
}
