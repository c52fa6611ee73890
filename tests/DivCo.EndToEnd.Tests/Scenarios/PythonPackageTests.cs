using DivCo.EndToEnd.Tests.Processes;
using DivCo.Training.Tests;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes of tests/python/test_run.py. The package drives the program that was built in this repository.</summary>
[Trait("speed", "long")]
public sealed class PythonPackageTests
{
    [Theory]
    [InlineData("ExampleInputs")]
    [InlineData("Errors")]
    [InlineData("Tasks")]
    [InlineData("Interruptions")]
    public async Task On_this_machine(string tests)
    {
        await using var scenario = new Scenario();
        await Run(scenario, tests);
    }

    /// <summary>The server is on this machine, but doesn't read its files for a token. So the images have to be sent.</summary>
    [Fact]
    public async Task On_a_cluster_with_TLS_and_a_token()
    {
        await using var scenario = new Scenario();
        var tls = await scenario.Secure("submitter");
        await scenario.Server("only", options: ["--tls", tls, "--tokens", scenario.TokenFile()]);
        await Run(scenario, "Cluster");
    }

    private static async Task Run(Scenario scenario, string tests)
    {
        Python.Require("torch", "pandas", "yaml", "safetensors", "PIL");
        var python = scenario.Start(
            "python",
            Python.Program,
            [Path.Combine(Installation.Repository, "tests/python/test_run.py"), tests],
            null,
            new("PYTHONPATH", Path.Combine(Installation.Repository, "src/python")),
            new("OMP_NUM_THREADS", "1")
        );
        Assert.True(await python.WaitForExit(3 * Deadline.Training) == 0, $"{python}");
        Assert.Equal("OK", python.Errors.Lines[^1]); // nothing was skipped
    }
}
