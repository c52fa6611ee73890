namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Loops in Python, with PyTorch for CUDA on null GPUs.</summary>
[Trait("speed", "long")]
public sealed class StepGpuTests
{
    private const int Steps = 24;
    private const string InBf16 = "arguments: {bf16: true}";

    [Fact]
    public async Task One_two_and_three_GPUs_give_one_hash_also_after_a_killed_child()
    {
        await using var scenario = CreateScenario(gpus: 3);
        var alone = await Finish(Start(scenario, "one", workers: 1, shards: 3));
        Assert.Equal(alone, await Finish(Start(scenario, "two", workers: 2, shards: 3)));

        var before = CountUpdates(scenario, gpu: 2);
        var run = Start(scenario, "three", workers: 3, shards: 3);
        await WaitForUpdates(scenario, gpu: 2, before + Steps);
        var server = scenario.Processes.Servers().Single();
        Assert.DoesNotContain("libtorch_cpu", File.ReadAllText($"/proc/{server}/maps"), StringComparison.Ordinal);
        Assert.True(
            Signals.Send(scenario.GpuLog.Events.Last(one => one is { Kind: "update", Gpu: 2 }).Process, Signal.Kill)
        );
        Assert.Equal(alone, await Finish(run));

        Assert.Empty(scenario.GpuLog.Problems);
        Assert.DoesNotContain(scenario.GpuLog.Events, one => one.Kind == "context" && one.Process == server);
    }

    [Fact]
    public async Task A_single_worker_never_waits_for_its_GPU_between_two_reports()
    {
        await using var scenario = CreateScenario(gpus: 1);
        var spec = SmallStep.CreateSweep(Steps, more: InBf16).Replace("report_every: 2", $"report_every: {Steps}");
        (await scenario.Run("run", scenario.Write("sweep.yaml", spec))).MustSucceed();

        // Audits add steps, and wait. They get rarer, so most steps are far from any.
        var steps = scenario.GpuLog.Steps(gpu: 0, updatesPerStep: 2);
        var quiet = steps.Count(step => step is { Waits: 0, UpPageable: 0, DownPageable: 0, UpPinned: > 0 });
        Assert.True(quiet > Steps / 2, string.Join('\n', steps));
    }

    [Theory]
    [InlineData("broken", 1)]
    [InlineData("hung", 2)]
    public async Task A_run_avoids_a_full_GPU_and_replaces_one_that_fails_without_a_new_server(
        string fault,
        int workers
    )
    {
        await using var scenario = CreateScenario(gpus: 4);
        scenario.Environment["DIVCO_SERVER_STALL_MINUTES"] = "0.4";
        scenario.Write("0.taken", "81920");
        var undisturbed = await Finish(Start(scenario, "quiet", workers: 1, shards: workers));

        var before = CountUpdates(scenario, gpu: 1);
        var run = Start(scenario, "disturbed", workers, shards: workers);
        await WaitForUpdates(scenario, gpu: 1, before + Steps);
        scenario.Write($"1.{fault}", "");
        Assert.Equal(undisturbed, await Finish(run));
        Assert.Equal(Enumerable.Range(1, workers + 1), scenario.GpuLog.Contexts);
        Assert.DoesNotContain("restarting", run.Errors.Text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task After_a_lack_of_memory_a_new_child_ends_with_the_same_hash()
    {
        await using var scenario = CreateScenario(gpus: 1);
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(Steps));
        var undisturbed = Hashes.From(await scenario.Run("run", "sweep.yaml", "--results", "quiet", "-o", "json"));

        // The file is outside the step's state, so only one child finds it.
        scenario.Write("greedy", "");
        scenario.Write(
            "greedy.py",
            $$"""
            import ctypes, divco, torch, train

            class Greedy(train.Gan):
                def train_step(self, batch, step):
                    losses = super().train_step(batch, step)
                    # A resume would undo os.remove.
                    if step == 13 and ctypes.CDLL(None).remove(b"{{scenario.Folder}}/greedy") == 0:
                        torch.empty(1 << 40, device="cuda")
                    return losses

            def main():
                return divco.Loop(Greedy().train_step, train.create_data())
            """
        );
        var result = await scenario.Run("run", "sweep.yaml", "--set", "module=greedy.py:main", "-o", "json");
        Assert.Equal(undisturbed, Hashes.From(result));
        Assert.Mentions(result.Errors, "out of GPU memory");

        // The quiet run has one child. The other has two, and the test of the GPU between them.
        var children = scenario.GpuLog.Events.Where(one => one.Kind == "context").ToList();
        Assert.Equal(1 + 3, children.Count);
    }

    [Fact]
    public async Task A_step_that_never_fits_fails_with_advice()
    {
        await using var scenario = CreateScenario(gpus: 1);
        scenario.Environment["NULLGPU_MIB"] = "1200";
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(steps: 2, more: "arguments: {scratch_mib: 2000}"));
        var result = await scenario.Run("run", "sweep.yaml");
        result.MustEndWith(1);
        Assert.Mentions(
            result.Output + result.Errors,
            "ran out of memory",
            "1.95 GiB",
            "train.py",
            "docs/multi-gpu.md"
        );
    }

    private static Scenario CreateScenario(int gpus)
    {
        var scenario = new Scenario();
        SmallStep.InstallOnGpus(scenario, gpus);
        return scenario;
    }

    private static DivcoProcess Start(Scenario scenario, string id, int workers, int shards)
    {
        var file = scenario.Write($"{id}.yaml", SmallStep.CreateSweep(Steps, workers, shards: shards, more: InBf16));
        return scenario.Divco("run", file, "--id", id, "-o", "json");
    }

    private static async Task<Hashes> Finish(DivcoProcess run) =>
        Hashes.From(new CommandResult(await run.WaitForExit(Deadline.Training), run.Output.Text, run.Errors.Text));

    /// <summary>Counts those of audits too.</summary>
    private static int CountUpdates(Scenario scenario, int gpu) =>
        scenario.GpuLog.Events.Count(one => one.Kind == "update" && one.Gpu == gpu);

    private static Task WaitForUpdates(Scenario scenario, int gpu, int count) =>
        Deadline.Until($"{count} updates on GPU {gpu}", () => CountUpdates(scenario, gpu) >= count, Deadline.Training);
}
