namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_bundles.py.</summary>
public sealed class PythonBundlesTests
{
    [Theory]
    [Trait("speed", "long")]
    [InlineData("Files")]
    [InlineData("Notebooks")]
    public async Task A_bundle_has_the_code_of_its_step_and_changes_with_it(string tests)
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_bundles.py", tests);
    }
}
