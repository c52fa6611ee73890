using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of <c>divco run</c> on two null GPUs whose direct copies deliver zeros.</summary>
[Trait("speed", "long")]
public sealed class GpuCopyTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Wrong_copies_give_a_warning_and_the_usual_hash()
    {
        await using var scenario = CreateScenario();
        var expected = Hashes.From(await Run(scenario, brokenPeers: "0"));
        foreach (var bytes in (string[])["1", "1024"])
        {
            var result = await Run(scenario, bytes);
            Assert.Equal(expected, Hashes.From(result));
            Assert.Mentions(result.Errors, "cuda:1", "cuda:0", "through the host", "IOMMU");
        }

        Assert.Empty(scenario.GpuLog.Problems);
    }

    /// <summary>The copies pass their test, and break between the first checkpoint and the last one.</summary>
    [Fact]
    public async Task Copies_that_break_later_fail_the_trial_and_leave_only_the_checkpoints_before()
    {
        await using var scenario = CreateScenario();
        var result = await Run(scenario, brokenPeers: "1024:60");
        result.MustEndWith(1);

        var trial = ResultsJson.Read<Sweep>(result.Json.GetRawText()).Status.Trials[0];
        Assert.Mentions(trial.Reason, "3 times", "differ", "no checkpoint has them");
        var saved = Directory.GetDirectories(Path.GetDirectoryName(trial.Checkpoint.Path)!);
        Assert.StartsWith("step-000004", Path.GetFileName(Assert.Single(saved)), StringComparison.Ordinal);
    }

    /// <summary>Without the sums of the other GPU, the second one divides by a count of zero. It skips those updates, so the states differ.</summary>
    [Fact]
    public async Task A_NaN_on_the_second_GPU_alone_fails_the_trial()
    {
        await using var scenario = CreateScenario();
        var result = await Run(scenario, brokenPeers: "1:60");
        result.MustEndWith(1);
        Assert.Mentions(result.Errors, "3 times", "differ", "gpu-a1a1a1a1", "no checkpoint has them");
        Assert.Empty(Directory.GetFiles(scenario.Folder, "weights.safetensors", SearchOption.AllDirectories));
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
