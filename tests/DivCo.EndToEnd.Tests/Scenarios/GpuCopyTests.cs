namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of <c>divco run</c> on two null GPUs whose direct copies deliver zeros.</summary>
[Trait("speed", "long")]
public sealed class GpuCopyTests(ITestOutputHelper output)
{
    /// <summary>
    /// In the later runs, the copies pass their test, and break between the first checkpoint and the last one. With small copies broken too, the second GPU divides by a
    /// count of zero, and skips updates.
    /// </summary>
    [Fact]
    public async Task With_copies_that_are_wrong_at_once_or_later_the_trial_goes_through_the_host_to_the_usual_hash()
    {
        await using var scenario = CreateScenario();
        var expected = Hashes.From(await Run(scenario, brokenPeers: "0"));
        var warned = await Run(scenario, brokenPeers: "1024");
        Assert.Equal(expected, Hashes.From(warned));
        Assert.Mentions(warned.Errors, "cuda:1", "cuda:0", "through the host", "IOMMU");
        Assert.Empty(scenario.GpuLog.Problems);

        foreach (var broken in (string[])["1024:60", "1:60"])
        {
            var result = await Run(scenario, broken);
            Assert.Equal(expected, Hashes.From(result));
            Assert.Mentions(result.Errors, "differ", "gpu-a1a1a1a1", "through the host", "resources.route: grpc");
        }
    }

    private static Scenario CreateScenario()
    {
        var scenario = new Scenario();
        scenario.UseNullGpus(2);
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 8, every: 4).Replace("{data: 4}", "{data: 2}"));
        return scenario;
    }

    private async Task<CommandResult> Run(Scenario scenario, string brokenPeers)
    {
        scenario.Environment["NULLGPU_BROKEN_PEERS"] = brokenPeers;
        var results = $"results-{brokenPeers.Replace(':', '-')}";
        var result = await scenario.Run(
            "run",
            "sweep.yaml",
            "--devices",
            "cuda:0,1",
            "--results",
            results,
            "--output",
            "json"
        );
        output.WriteLine(result.Errors);
        return result;
    }
}
