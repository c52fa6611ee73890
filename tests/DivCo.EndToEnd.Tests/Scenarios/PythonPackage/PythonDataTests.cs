namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_data.py and test_data_report.py.</summary>
public sealed class PythonDataTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_step_learns_from_any_data_with_one_hash_here_and_on_a_cluster()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_data.py", "Data");
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task Bad_rows_are_named_all_at_once()
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_data_report.py", "OddRows", "Survey");
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData("Report")]
    [InlineData("Mending")]
    public async Task Python_shows_the_report_and_goes_on_with_mended_data(string tests)
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_data_report.py", tests);
    }
}
