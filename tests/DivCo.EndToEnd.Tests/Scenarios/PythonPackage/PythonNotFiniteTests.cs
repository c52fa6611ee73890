namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs tests/python/test_not_finite.py.</summary>
public sealed class PythonNotFiniteTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task Users_see_skips_divergences_and_the_rows_of_bad_metrics()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_not_finite.py", "NotFinite");
    }
}
