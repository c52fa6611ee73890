namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_nan.py.</summary>
public sealed class PythonNanTests
{
    [Fact]
    [Trait("speed", "slow")]
    public Task A_blank_image_is_named_by_step_line_and_file() => Run("BlankFile", needs: "PIL");

    [Theory]
    [Trait("speed", "long")]
    [InlineData("BadRows")]
    [InlineData("HalfPrecision")]
    [InlineData("NoBadRow")]
    public Task A_planted_fault_explains_itself(string tests) => Run(tests, needs: "pandas");

    private static async Task Run(string tests, string needs)
    {
        TestPython.Require(needs);
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_nan.py", tests);
    }
}
