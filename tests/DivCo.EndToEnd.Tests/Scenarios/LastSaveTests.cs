using System.Text.Json;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that workers save their state after SIGTERM, although the trial's grain can't help them. The trials write no regular checkpoints.</summary>
public sealed class LastSaveTests
{
    private const int Never = 1_000_000;

    /// <summary>This is how a Slurm job ends.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task Workers_save_when_Redis_and_all_servers_end_at_once_and_the_next_servers_continue_from_there()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        string[] records = ["--redis", redis.Endpoints];
        var control = await scenario.Server("control", devices: 0, options: records);
        Server[] workers =
        [
            await scenario.Server("north", options: ["--role", "silo", .. records]),
            await scenario.Server("south", options: ["--role", "silo", .. records]),
        ];
        var sweep = await scenario.Submit(Specs.Tiny(steps: Never, every: Never), "--id", "job");
        var reached = (await sweep.WaitForStep(10)).Status.Trials[0].Step;

        await Task.WhenAll(redis.Kill(), control.Kill());
        await Task.WhenAll(workers.Select(worker => worker.Stop()));
        var (step, state) = ReadNewest(scenario, "job");
        Assert.True(step >= reached, $"saved step {step}, after step {reached}");

        await redis.StartAgain();
        await Task.WhenAll(workers.Append(control).Select(server => server.Start()));
        await sweep.WaitUntil("go on from that checkpoint", it =>
            it.Status.Trials[0] is var trial && trial.Checkpoint?.StateSha256 == state && trial.Step > step
        );
        var stopped = await sweep.Stop();
        Assert.DoesNotContain(
            File.ReadLines(Path.Combine(scenario.Results, "job", "trials", "0", "metrics.jsonl")),
            line =>
                JsonSerializer.Deserialize<JsonElement>(line) is var report
                && report.GetProperty("step").GetInt32() == step
                && report.GetProperty("kind").ValueEquals("checkpoint")
        );
        await BaselineRun.MustEqual(stopped);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task The_last_rank_saves_while_the_grain_and_rank_0_hang()
    {
        await using var scenario = new Scenario();
        var control = await scenario.Server("control", devices: 0);
        var north = await scenario.Server("north", options: ["--role", "silo"]);
        var south = await scenario.Server("south", options: ["--role", "silo"]);
        var sweep = await scenario.Submit(Specs.Tiny(steps: Never, every: Never), "--id", "hung");
        var reached = (await sweep.WaitForStep(10)).Status.Trials[0].Step;

        control.Pause();
        north.Pause();
        await south.Stop();
        await Task.WhenAll(control.Kill(), north.Kill());
        var (step, state) = ReadNewest(scenario, "hung");
        Assert.True(step >= reached, $"saved step {step}, after step {reached}");
        Assert.Equal((await new BaselineRun(Specs.Tiny(steps: step, every: Never)).Hashes()).State, state);
    }

    private static (int Step, string State) ReadNewest(Scenario scenario, string sweep)
    {
        var checkpoints = Path.Combine(scenario.Results, sweep, "trials", "0", "checkpoints");
        var folder = Directory.GetDirectories(checkpoints, "step-*").Max(StringComparer.Ordinal)!;
        CheckpointFiles.MustVerify(folder);
        var manifest = JsonSerializer.Deserialize<JsonElement>(File.ReadAllText(Path.Combine(folder, "manifest.json")));
        return (manifest.GetProperty("step").GetInt32(), manifest.GetProperty("state_sha256").GetString()!);
    }
}
