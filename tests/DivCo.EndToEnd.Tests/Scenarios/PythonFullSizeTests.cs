namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_full_size.py.</summary>
public sealed class PythonFullSizeTests
{
    [Fact]
    [Trait("speed", "slow")]
    public Task Super_resolution_is_measured_and_generated_at_full_size() => Run("Photos");

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Images")]
    [InlineData("Tiles")]
    public Task Whole_rows_work_with_all_kinds_of_data_and_networks(string tests) => Run(tests);

    [Fact]
    [Trait("speed", "long")]
    public Task The_export_of_a_step_is_converted_to_ONNX()
    {
        TestPython.Require("onnx", "onnxscript", "onnxruntime");
        return Run("Onnx");
    }

    private static async Task Run(string tests)
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_full_size.py", tests);
    }
}
