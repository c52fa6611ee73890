namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_route.py.</summary>
[Trait("speed", "slow")]
public sealed class PythonRouteTests
{
    [Fact]
    public async Task Children_add_up_their_sums_in_the_order_of_the_server()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_route.py");
    }
}
