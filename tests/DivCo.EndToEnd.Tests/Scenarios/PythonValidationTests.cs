namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_validation.py.</summary>
public sealed class PythonValidationTests
{
    [Theory]
    [Trait("speed", "long")]
    [InlineData("Perplexity")]
    [InlineData("Rows")]
    [InlineData("Losses")]
    public async Task A_step_is_ranked_by_values_that_do_not_depend_on_its_workers(string tests)
    {
        TestPython.Require("pandas", "torchmetrics");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_validation.py", tests);
    }
}
