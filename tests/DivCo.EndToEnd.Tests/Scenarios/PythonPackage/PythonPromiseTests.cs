namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_promise.py.</summary>
public sealed class PythonPromiseTests
{
    [Theory]
    [Trait("speed", "long")]
    [InlineData("Proofs")]
    [InlineData("Sources")]
    [InlineData("Faults")]
    [InlineData("Inexact")]
    public async Task A_step_that_fails_changes_or_hides_state_loses_no_work(string tests)
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_promise.py", tests);
    }
}
