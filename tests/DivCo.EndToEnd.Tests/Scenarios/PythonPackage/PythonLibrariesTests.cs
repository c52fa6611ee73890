namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_libraries.py.</summary>
public sealed class PythonLibrariesTests
{
    [Theory]
    [Trait("speed", "long")]
    [InlineData("Libraries")]
    [InlineData("Lightning")]
    public async Task Steps_with_the_real_libraries_train_as_in_PyTorch_or_get_a_warning(string tests)
    {
        TestPython.Require("torchvision", "diffusers", "transformers", "peft", "lightning");
        await using var scenario = new Scenario();
        PythonTestFile.GivePyTorchOurKernels(scenario);
        await PythonTestFile.Run(scenario, "test_libraries.py", tests);
    }
}
