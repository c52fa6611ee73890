using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Trials that take free devices, and give them back. They are too long to end by themselves, so no test depends on the machine's speed.</summary>
public sealed class GrowthTests(ITestOutputHelper output)
{
    private const int Steps = 20_000;

    [Fact]
    [Trait("speed", "slow")]
    public async Task A_run_without_workers_grows_and_has_the_hash_of_one_worker()
    {
        await using var scenario = new Scenario();
        scenario.Write("open.yaml", CreateSweep(hasStep: false, steps: 5_000).Replace("resources: {workers: 1}", ""));
        var run = scenario.Divco("run", "open.yaml", "--id", "open", "--devices", "cpu:2");
        await run.WaitForLine("uses 2 devices", Deadline.Training);
        run.Send(Signal.Interrupt);
        await run.WaitForExit(Deadline.Training);
        Assert.Mentions((await scenario.Run("why", "open/0")).Output, "uses 2 devices");

        var grown = await scenario.Run("get", "open", "-o", "json");
        var step = grown.Json.GetProperty("status").GetProperty("trials")[0].GetProperty("step").GetInt32();
        scenario.Write("alone.yaml", CreateSweep(hasStep: false, step));
        var alone = await scenario.Run("run", "alone.yaml", "--no-resume", "-o", "json");
        Assert.Equal(Hashes.From(alone), Hashes.From(grown));
    }

    [Theory]
    [Trait("speed", "long")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task One_hash_after_growing_making_room_and_a_kill(bool hasStep)
    {
        await using var scenario = new Scenario();
        var south = await StartTwoServers(scenario, hasStep);
        var sweep = await scenario.Submit(CreateSweep(hasStep, Steps).Replace("{workers: 1}", "{workers: [1, 2]}"));
        await WaitForStepsOn(sweep, devices: 2);

        var other = await scenario.Submit(Specs.Tiny(steps: 2, workers: 1));
        await other.WaitForSuccess();

        await WaitForStepsOn(sweep, devices: 2);
        await south.Kill();
        await WaitForStepsOn(sweep, devices: 1);
        var grown = await sweep.Stop();
        var why = (await scenario.Run("why", $"{sweep.Id}/0")).Output;
        output.WriteLine(why);
        Assert.Mentions(why, "worker_left", "worker_joined");

        var alone = await scenario.Submit(CreateSweep(hasStep, grown.Status.Trials[0].Checkpoint.Step));
        Assert.Equal(Hashes.From(await alone.WaitForSuccess()), Hashes.From(grown));
    }

    /// <summary>An urgent trial takes the device, and the other server's trial ends. So the paused trial changes its server each time.</summary>
    [Theory]
    [Trait("speed", "long")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task One_hash_after_two_pauses_and_moves(bool hasStep)
    {
        await using var scenario = new Scenario();
        await StartTwoServers(scenario, hasStep);
        var sweep = await scenario.Submit(CreateSweep(hasStep, Steps));
        var device = await WaitForStepsOn(sweep, devices: 1);
        var urgentSpec = CreateSweep(hasStep: false, Steps).Replace("{workers: 1}", "{priority: 1}");
        var neighbour = await scenario.Submit(urgentSpec, "--id", "neighbour");
        await WaitForStepsOn(neighbour, devices: 1);
        for (var move = 0; move < 2; move++)
        {
            var urgent = await scenario.Submit(urgentSpec, "--id", $"urgent{move}");
            await WaitForStepsOn(urgent, devices: 1);
            var paused = await sweep.WaitUntil("pause", now =>
                now.Status.Trials is [{ State: State.Queued, Checkpoint: not null }]
            );
            Assert.InRange(paused.Status.Trials[0].Step, 1, paused.Status.Trials[0].Checkpoint.Step);
            await neighbour.Stop();
            neighbour = urgent;
            var next = await WaitForStepsOn(sweep, devices: 1);
            Assert.NotEqual(device, next);
            device = next;
        }

        var moved = await sweep.Stop();
        await neighbour.Stop();
        output.WriteLine((await scenario.Run("why", $"{sweep.Id}/0")).Output);
        var alone = await scenario.Submit(CreateSweep(hasStep, moved.Status.Trials[0].Checkpoint.Step));
        Assert.Equal(Hashes.From(await alone.WaitForSuccess()), Hashes.From(moved));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task The_quick_start_uses_four_GPUs_or_says_why_not()
    {
        await using var scenario = new Scenario();
        scenario.UseNullGpus(4);
        scenario.Environment["NULLGPU_VALUES"] = "start";
        for (byte shade = 0; shade < 80; shade++)
        {
            GreyPng.Write(Path.Combine(scenario.Folder, "photos", $"class{shade % 2}", $"{shade}.png"), shade);
        }

        var init = await scenario.Run("init", "photos", "--task", "class_conditional");
        Assert.Mentions(init.Output, "4 devices");

        // Several GPUs only pass their tests with values, and these take too long at the full width.
        scenario.Environment["NULLGPU_VALUES"] = "all";
        var run = scenario.Divco("run", "photos.yaml", "--id", "first", "--set", "model.width=4");
        string[] outcomes = ["uses 4 devices", "no room for more workers"];
        await Deadline.Until(
            "a choice of devices",
            () => outcomes.Any(run.Output.Text.Contains),
            Deadline.Training,
            run.ToString
        );
        Assert.Equal([0, 1, 2, 3], scenario.GpuLog.Contexts);
        output.WriteLine($"{init.Output}\n{run}");
    }

    private static string CreateSweep(bool hasStep, int steps) =>
        hasStep ? SmallStep.CreateSweep(steps, shards: 2) : Specs.Tiny(steps, workers: 1, every: steps);

    /// <returns>The second server.</returns>
    private static async Task<Server> StartTwoServers(Scenario scenario, bool hasStep)
    {
        if (hasStep)
        {
            TestPython.Require("torch");
            SmallStep.Install(scenario, TestPython.Program);
        }

        string[] options = ["--allow-code", "--devices", "cpu:1"];
        await scenario.Server("north", options: options);
        return await scenario.Server("south", options: options);
    }

    /// <returns>The trial's first device.</returns>
    private static async Task<string> WaitForStepsOn(SweepDriver sweep, int devices)
    {
        var formed = await sweep.WaitUntil($"train on {devices} devices", Has);
        await sweep.WaitForStep(formed.Status.Trials[0].Step + 4);
        return formed.Status.Trials[0].Devices[0];

        bool Has(Sweep now) => now.Status.Trials is [{ State: State.Running } trial] && trial.Devices.Count == devices;
    }
}
