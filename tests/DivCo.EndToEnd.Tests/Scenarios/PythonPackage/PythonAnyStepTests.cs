namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_any_step.py.</summary>
public sealed class PythonAnyStepTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task Any_step_of_a_built_in_task_or_a_Python_step_can_be_opened()
    {
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_PYTHON"] = TestPython.Program;
        await PythonTestFile.Run(scenario, "test_any_step.py");
    }
}
