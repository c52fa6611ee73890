namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_losses.py.</summary>
public sealed class PythonLossesTests
{
    [Theory]
    [InlineData("Losses")]
    [InlineData("Terms")]
    [InlineData("RecipeParts")]
    public async Task The_losses_of_the_package_are_those_of_their_papers(string tests)
    {
        await using var scenario = new Scenario();
        await PythonTestFile.Run(scenario, "test_losses.py", tests);
    }
}
