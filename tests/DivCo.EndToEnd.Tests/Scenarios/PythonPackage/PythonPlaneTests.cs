namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_plane.py.</summary>
public sealed class PythonPlaneTests
{
    [Theory]
    [Trait("speed", "long")]
    [InlineData("Example")]
    [InlineData("Plots")]
    public async Task Points_in_the_plane_are_trained_and_plotted(string tests)
    {
        TestPython.Require("pandas", "matplotlib");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_plane.py", tests);
    }
}
