using System.Text.Json.Nodes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Checkpoints by the clock, and samples on all workers.</summary>
public sealed class RecoveryTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task After_a_kill_of_everything_a_trial_goes_on_from_the_clock_and_measures_only_fixed_steps()
    {
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_SERVER_RECOVERY_MINUTES"] = "0.0001";
        var server = await scenario.Server("only", devices: 2);
        var sweep = await scenario.Submit(Specs.Tiny(steps: 30, every: 29), "--id", "clock");
        await sweep.WaitForCheckpoint(step: 4);
        await server.Kill();

        await server.Start();
        await BaselineRun.MustEqual(await sweep.WaitForSuccess());
        var file = Path.Combine(scenario.Results, "clock", "trials", "0", "metrics.jsonl");
        var lines = await File.ReadAllLinesAsync(file, TestContext.Current.CancellationToken);
        var measured = lines.Where(line => line.Contains("image_distance", StringComparison.Ordinal));
        Assert.Equal([29, 30], measured.Select(line => (int)JsonNode.Parse(line)!["step"]!));
        var epochs = Array.ConvertAll(lines, line => (int)JsonNode.Parse(line)!["epoch"]!);
        Assert.True(epochs[0] < epochs[^1], "the first steps were repeated");
        Assert.Equal([29, 30], (await sweep.ListCheckpoints()).Select(checkpoint => checkpoint.Step));
        await Deadline.Until("the deletion of the others", () => CheckpointFiles.Names(scenario, "clock").Count() == 2);
    }
}
