namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_judge.py.</summary>
public sealed class PythonJudgeTests
{
    [Theory]
    [Trait("speed", "long")]
    [InlineData("Scores")]
    [InlineData("Labels")]
    [InlineData("Evaluations")]
    public async Task Built_in_tasks_and_Python_steps_have_one_judge(string tests)
    {
        TestPython.Require("pandas");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_judge.py", tests);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task No_step_beats_the_true_distribution()
    {
        TestPython.Require("pandas");
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_known_answers.py", "TrueDistribution");
    }
}
