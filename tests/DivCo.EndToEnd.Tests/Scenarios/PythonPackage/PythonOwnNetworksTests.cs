namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_own_networks.py.</summary>
public sealed class PythonOwnNetworksTests
{
    [Fact]
    public async Task Own_networks_become_the_recipe_of_their_task()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_own_networks.py", "Calls", "Settings", "PublishedGans", "Updates");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Own_networks_train_like_their_recipe_with_any_number_of_workers()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_own_networks.py", "Trainings");
    }
}
