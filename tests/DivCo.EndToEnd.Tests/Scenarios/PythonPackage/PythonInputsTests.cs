namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_inputs.py.</summary>
public sealed class PythonInputsTests
{
    [Fact]
    public async Task Each_field_that_can_name_a_file_is_tested_as_an_input()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_inputs.py", "Completeness");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Run")]
    [InlineData("Submit")]
    [InlineData("SubmitAndSend")]
    [InlineData("Python")]
    [InlineData("PythonAndSend")]
    public async Task A_changed_input_changes_the_result_or_is_refused(string tests)
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_inputs.py", tests);
    }
}
