namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_recipes.py.</summary>
public sealed class PythonRecipesTests
{
    [Fact]
    public async Task Recipes_and_published_GANs_create_their_tensors_on_the_device_of_the_batch()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_recipes.py", "Devices");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Recipes")]
    [InlineData("Papers")]
    public async Task Recipes_and_published_GANs_train_as_in_PyTorch(string tests)
    {
        await using var scenario = new Scenario();
        PythonTestFile.GivePyTorchOurKernels(scenario);
        await PythonTestFile.Run(scenario, "test_recipes.py", tests);
    }
}
