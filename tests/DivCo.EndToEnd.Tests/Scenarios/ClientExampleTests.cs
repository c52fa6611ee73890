using System.Security.Cryptography;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>The example for DivCo.Client, which the README and the guide quote.</summary>
public sealed class ClientExampleTests
{
    [Fact]
    public async Task It_searches_the_dials_and_downloads_the_best_weights_over_TLS_with_a_token()
    {
        await using var scenario = new Scenario();
        var tls = await scenario.Secure("submitter");
        await scenario.Server("only", options: ["--tls", tls, "--tokens", scenario.TokenFile()]);
        var example = scenario.Start("example", Path.Combine(AppContext.BaseDirectory, "Search"), ["1"]);
        Assert.True(await example.WaitForExit(Deadline.Training) == 0, $"{example}");

        var status = (await scenario.Sweep("search").WaitForSuccess()).Status;
        var best = status.Trials.Single(trial => trial.Id == status.Best);
        var checkpoint = best.BestCheckpoint ?? best.Checkpoint;
        var weights = File.ReadAllBytes(Path.Combine(scenario.Folder, "best", checkpoint.Name, "weights.safetensors"));
        Assert.Equal(checkpoint.WeightsSha256, Convert.ToHexStringLower(SHA256.HashData(weights)));
        Assert.Equal(["lambda_contra", "radius", "tau"], best.Parameters.Keys.Order());
    }

    [Theory]
    [InlineData("README.md")]
    [InlineData("docs/csharp.md")]
    public void A_page_quotes_it(string page)
    {
        var quoted = Read(page)
            .SkipWhile(line => line != "```csharp")
            .Skip(1)
            .TakeWhile(line => line != "```")
            .ToList();
        Assert.NotEmpty(quoted);
        Assert.Empty(quoted.Except(Read("examples/csharp/Search/Program.cs")));

        static string[] Read(string path) => File.ReadAllLines(Path.Combine(Installation.Repository, path));
    }
}
