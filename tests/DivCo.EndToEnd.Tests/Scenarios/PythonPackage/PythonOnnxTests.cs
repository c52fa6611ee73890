namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_onnx.py.</summary>
public sealed class PythonOnnxTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task Any_network_is_converted_to_ONNX_with_free_sizes()
    {
        TestPython.Require("onnx", "onnxscript", "onnxruntime");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_onnx.py");
    }
}
