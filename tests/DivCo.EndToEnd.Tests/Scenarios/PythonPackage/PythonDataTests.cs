namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_data.py.</summary>
public sealed class PythonDataTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_step_learns_from_any_data_with_one_hash_here_and_on_a_cluster()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_data.py", "Data");
    }
}
