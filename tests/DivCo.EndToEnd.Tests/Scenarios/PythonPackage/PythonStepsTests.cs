namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_steps.py.</summary>
public sealed class PythonStepsTests
{
    [Theory]
    [InlineData("AgainstPyTorch")]
    public async Task An_own_step_trains_as_in_PyTorch(string tests)
    {
        await using var scenario = new Scenario();
        PythonTestFile.GivePyTorchOurKernels(scenario);
        await PythonTestFile.Run(scenario, "test_steps.py", tests);
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("OwnData")]
    [InlineData("Settings")]
    public Task So_do_other_steps_and_settings(string tests) => An_own_step_trains_as_in_PyTorch(tests);
}
