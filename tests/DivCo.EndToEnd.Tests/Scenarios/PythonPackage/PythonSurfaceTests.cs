namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_surface.py.</summary>
public sealed class PythonSurfaceTests
{
    [Fact]
    public async Task The_public_names_of_the_package_are_those_of_a_list()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_surface.py");
    }
}
