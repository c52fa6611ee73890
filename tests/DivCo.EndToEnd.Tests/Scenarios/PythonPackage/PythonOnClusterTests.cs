namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs the classes <c>Cluster</c> of tests/python against a server.</summary>
public sealed class PythonOnClusterTests
{
    /// <summary>The server is on this machine, but doesn't read its files for a token. So the images have to be sent.</summary>
    [Theory]
    [Trait("speed", "long")]
    [InlineData("test_run.py")]
    [InlineData("test_step_results.py")]
    public async Task On_a_cluster_with_TLS_and_a_token(string file)
    {
        TestPython.Require("pandas");
        await using var scenario = new Scenario();
        var tls = await scenario.Secure("submitter");
        scenario.Environment["DIVCO_PYTHON"] = TestPython.Program;
        await scenario.Server("only", options: ["--tls", tls, "--tokens", scenario.TokenFile(), "--allow-code"]);
        await PythonTestFile.Run(scenario, file, "Cluster");
    }
}
