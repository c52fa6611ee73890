namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_guides.py.</summary>
public sealed class PythonGuidesTests
{
    [Fact]
    public async Task The_quick_start_of_the_README_runs_as_it_is_printed()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_guides.py", "Readme");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task The_guides_for_the_first_hour_run_as_they_are_printed()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_guides.py", "FirstHour");
    }
}
