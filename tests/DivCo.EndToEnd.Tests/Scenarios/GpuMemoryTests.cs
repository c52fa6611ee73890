using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests with real servers whose null GPUs run out of memory. Where a server has no supervisor, the test restarts it, as Kubernetes would.</summary>
[Trait("speed", "long")]
public sealed class GpuMemoryTests(ITestOutputHelper output)
{
    /// <summary>With these sizes, two workers have room, and one worker needs one shard at a time. With 288 MiB, cuDNN switches engines first.</summary>
    [Fact]
    public async Task A_trial_has_one_hash_for_any_memory_and_after_any_earlier_trial()
    {
        await using var scenario = CreateScenario();
        scenario.Environment["NULLGPU_WORKSPACES"] = "1";
        var server = await scenario.Server("north", options: ["--devices", "cuda:0,1"]);
        List<Hashes> hashes = [await Train("80 GiB", workers: 1, runsShort: false)];
        foreach (var mebibytes in (string[])["288", "244"])
        {
            await server.Stop();
            scenario.Environment["NULLGPU_MIB"] = mebibytes;
            await server.Start();
            hashes.Add(await Train($"{mebibytes} MiB", workers: 2, runsShort: false));
            hashes.Add(await Train($"{mebibytes} MiB", workers: 1, runsShort: true));
            hashes.Add(await Train($"{mebibytes} MiB", workers: 2, runsShort: false));
        }

        Assert.Single(hashes.Distinct());
        Assert.NotEqual(0, CountSecondEngine());
        Assert.Empty(scenario.GpuLog.Problems);

        async Task<Hashes> Train(string memory, int workers, bool runsShort)
        {
            var before = CountSecondEngine();
            var sweep = await scenario.Submit(Wide(workers, batchSize: 32));
            if (runsShort)
            {
                await Restart(server);
            }

            var trained = Hashes.From(await sweep.WaitForSuccess());
            output.WriteLine(
                $"{memory}, {workers} workers, second engine {CountSecondEngine() - before}: {trained.State[..8]}"
            );
            return trained;
        }

        int CountSecondEngine() => scenario.GpuLog.Events.Count(entry => entry.Kind == "second_engine");
    }

    [Fact]
    public async Task A_trial_that_never_fits_fails_after_three_restarts_and_its_neighbour_loses_nothing()
    {
        await using var scenario = CreateScenario();
        scenario.Environment["NULLGPU_MIB"] = "200";
        var server = await scenario.Server("north", options: ["--devices", "cuda:0,1"]);
        var neighbour = await scenario.Submit(WithoutCheckpoints(steps: 1_000_000));
        var reached = (await neighbour.WaitForStep(2)).Status.Trials[0].Step;

        var large = await scenario.Submit(Wide(workers: 1, batchSize: 512));
        for (var restart = 0; restart < 3; restart++)
        {
            await Restart(server);
        }

        var reason = (await large.WaitForEnd(State.Failed)).Status.Trials[0].Reason;
        Assert.Mentions(reason, "3 times", "out of GPU memory", "trial.shards", "divco resume");
        await neighbour.WaitForCheckpoint(reached);
        await neighbour.Stop();

        var lines = scenario.ErrorLines("north").ToList();
        Assert.DoesNotContain(lines, line => line.Contains("went down", StringComparison.Ordinal));
        Assert.Single(lines, line =>
            line.Contains($"{neighbour.Id}/0", StringComparison.Ordinal)
            && line.Contains("Received, ready to train from the beginning", StringComparison.Ordinal)
        );
    }

    [Fact]
    public async Task A_run_saves_the_step_before_a_shortage()
    {
        await using var scenario = CreateScenario();
        scenario.Write("sweep.yaml", WithoutCheckpoints(steps: 8));
        var undisturbed = await RunWithTrace(scenario, "--devices", "cuda:0");

        scenario.Environment["NULLGPU_FAIL"] = ChooseFault(scenario, gpu: 0);
        scenario.Environment["NULLGPU_FAIL_FILE"] = scenario.Write("fail-once", "");
        var result = await scenario.Run("run", "sweep.yaml", "--devices", "cuda:0", "--output", "json");
        output.WriteLine(result.Errors);
        Assert.Equal(undisturbed, Hashes.From(result));
        Assert.Mentions(result.Errors, "ran out of memory", "from the checkpoint step-000003");
    }

    /// <summary>The leader's server has the job's records, so the follower is without them for a moment.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public async Task A_job_continues_after_a_shortage_in_any_of_its_tasks(int shortTask)
    {
        await using var scenario = CreateScenario();
        scenario.Write("sweep.yaml", WithoutCheckpoints(steps: 8, workers: 2));
        var undisturbed = await RunWithTrace(scenario, "--devices", "cuda:0,1", "--processes", "2");

        var fault = ChooseFault(scenario, gpu: shortTask);
        var failOnce = scenario.Write("fail-once", "");
        var tasks = Enumerable.Range(0, 2).Select(StartTask).ToList();
        foreach (var task in tasks)
        {
            Assert.True(await task.WaitForExit(Deadline.Training) == 0, $"{task}");
        }

        output.WriteLine(tasks[0].Errors.Text);
        Assert.Mentions(tasks[shortTask].Errors.Text, $"{ServerExitCode.OrderlyRestart}", "ran out of memory");
        Assert.DoesNotContain("went down", tasks[0].Errors.Text, StringComparison.Ordinal);
        Assert.Equal(undisturbed, Hashes.From(new CommandResult(0, tasks[0].Output.Text, "")));

        DivcoProcess StartTask(int rank)
        {
            var variables = new Dictionary<string, string>
            {
                ["SLURM_JOB_ID"] = "7",
                ["SLURM_STEP_ID"] = "0",
                ["SLURM_STEP_NUM_TASKS"] = "2",
                ["SLURM_PROCID"] = $"{rank}",
                ["NULLGPU_FAIL"] = rank == shortTask ? fault : "",
                ["NULLGPU_FAIL_FILE"] = failOnce,
            };
            string[] run = ["run", "sweep.yaml", "--devices", $"cuda:{rank}", "--output", "json"];
            return scenario.Start($"task {rank}", Installation.Divco, run, node: null, variables);
        }
    }

    /// <summary>Runs sweep.yaml undisturbed, and logs all its launches for <see cref="ChooseFault"/>.</summary>
    private static async Task<Hashes> RunWithTrace(Scenario scenario, params string[] options)
    {
        scenario.Environment["NULLGPU_TRACE"] = "1";
        var result = await scenario.Run([
            "run",
            "sweep.yaml",
            "--results",
            "elsewhere",
            "--output",
            "json",
            .. options,
        ]);
        scenario.Environment.Remove("NULLGPU_TRACE");
        return Hashes.From(result);
    }

    /// <summary>Returns the NULLGPU_FAIL with which a GPU lacks memory in the middle of step 4, after the discriminator's update.</summary>
    private static string ChooseFault(Scenario scenario, int gpu)
    {
        var log = scenario.GpuLog.Events;
        var update = log.Where(entry => entry.Kind == "update" && entry.Gpu == gpu).ElementAt(6);
        var before = log.TakeWhile(entry => entry != update).Count(IsLaunch);

        // cuDNN and cuBLAS report a failed launch as an error of their own, so take one of libtorch's kernels.
        var launches = log.Where(IsLaunch).ToList();
        var index = launches.FindIndex(before + 20, launch =>
            launch.Text.Contains("elementwise", StringComparison.Ordinal)
        );
        return $"launch:2:{index + 1}";

        bool IsLaunch(NullGpuEvent entry) =>
            entry.Process == update.Process && entry is { Kind: "trace", Text: not "a wait" };
    }

    private static async Task Restart(Server server)
    {
        Assert.Equal(ServerExitCode.OrderlyRestart, await server.Process.WaitForExit(Deadline.Training));
        await server.Start();
    }

    private static Scenario CreateScenario()
    {
        var scenario = new Scenario();
        scenario.UseNullGpus(2);
        return scenario;
    }

    /// <summary>Returns a trial with a shard for each worker, which saves only its last step and uses no graphs.</summary>
    private static string WithoutCheckpoints(int steps, int workers = 1) =>
        Specs
            .Tiny(steps, workers, every: steps)
            .Replace($"{{workers: {workers}}}", $"{{workers: {workers}, cuda_graphs: false}}")
            .Replace("{data: 4}", $"{{data: {workers}}}");

    private static string Wide(int workers, int batchSize) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: wide}
            spec:
              seed: 5
              resources: {workers: {{workers}}}
              trial:
                dataset: {name: modes}
                model: {width: 16, image_size: 64, norm: instance}
                batch_size: {{batchSize}}
                negatives: 6
                contrast_every: 1
                shards: {data: 4}
                steps: 2
                checkpoint: {every: 2}
            """;
}
