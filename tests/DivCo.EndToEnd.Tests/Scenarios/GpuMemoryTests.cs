using DivCo.Api.V1;
using DivCo.Platform;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests with real servers whose null GPUs run out of memory. Where a server has no supervisor, the test restarts it, as Kubernetes would.</summary>
[Trait("speed", "long")]
public sealed class GpuMemoryTests(ITestOutputHelper output)
{
    /// <summary>An odd number is the middle of a step.</summary>
    private const int UpdatesBeforeFault = 7;

    /// <summary>With these sizes, two workers have room, and one worker needs one shard at a time. cuDNN switches engines before memory runs out.</summary>
    [Fact]
    public async Task A_trial_that_never_fits_fails_with_advice_and_changes_neither_its_neighbour_nor_later_hashes()
    {
        await using var scenario = CreateScenario();
        scenario.Environment["NULLGPU_WORKSPACES"] = "1";
        var server = await scenario.Server("north", options: ["--devices", "cuda:0,1"]);
        var expected = await Train(Wide(workers: 1));
        await server.Stop();

        scenario.Environment["NULLGPU_MIB"] = "244";
        await server.Start();
        var neighbour = await scenario.Submit(WithoutCheckpoints(Specs.Endless));
        var reached = (await neighbour.WaitForStep(2)).Status.Trials[0].Step;
        var large = await scenario.Submit(Wide(workers: 1));
        await RestartAfterEachTry(server);

        var reason = (await large.WaitForEnd(State.Failed)).Status.Trials[0].Reason;
        Assert.Mentions(reason, "ran out of memory", "out of GPU memory", "one_shard", "divco resume");
        Assert.Contains(scenario.GpuLog.Events, entry => entry.Kind == "second_engine");
        await neighbour.WaitForCheckpoint(reached);
        await neighbour.Stop();
        var lines = scenario.ErrorLines("north").ToList();
        Assert.DoesNotContain(lines, line => line.Contains("went down", StringComparison.Ordinal));
        Assert.Single(lines, line =>
            line.Contains($"{neighbour.Id}/0", StringComparison.Ordinal)
            && line.Contains("Received, ready to train from the beginning", StringComparison.Ordinal)
        );

        Assert.Equal(
            expected,
            await Train(Wide(workers: 1).Replace("resources: {", "resources: {activation_memory: one_shard, "))
        );
        Assert.Equal(expected, await Train(Wide(workers: 2)));
        Assert.Empty(scenario.GpuLog.Problems);

        async Task<Hashes> Train(string spec) => Hashes.From(await (await scenario.Submit(spec)).WaitForSuccess());
    }

    /// <summary>The leader's server has the job's records, so the follower is without them for a moment.</summary>
    [Fact]
    public async Task A_job_continues_after_an_oom_in_any_of_its_tasks()
    {
        await using var scenario = CreateScenario();
        scenario.Write("sweep.yaml", WithoutCheckpoints(steps: 5, workers: 2));
        scenario.Environment["NULLGPU_TRACE"] = "1";
        var undisturbed = await RunJob(scenario, job: 6, faults: ["", ""]);
        scenario.Environment.Remove("NULLGPU_TRACE");
        var trace = scenario.GpuLog.Events;

        foreach (var shortTask in (int[])[0, 1])
        {
            string[] faults = ["", ""];
            faults[shortTask] = ChooseFault(trace, gpu: shortTask);
            scenario.Environment["NULLGPU_FAIL_FILE"] = scenario.Write("fail-once", "");
            scenario.Environment["NULLGPU_LOG"] = Directory
                .CreateDirectory(Path.Combine(scenario.Folder, $"log-{shortTask}"))
                .FullName;
            var tasks = await RunJob(scenario, job: 7 + shortTask, faults);

            output.WriteLine(tasks[0].Errors);
            Assert.Equal(UpdatesBeforeFault, FindEventsBeforeFault(scenario).Count(entry => entry.Kind == "update"));
            Assert.Mentions(tasks[shortTask].Errors, $"code {ServerExitCode.OrderlyRestart}", "ran out of memory");
            Assert.DoesNotContain("went down", tasks[0].Errors, StringComparison.Ordinal);
            Assert.Equal(Hashes.From(undisturbed[0]), Hashes.From(tasks[0]));
        }
    }

    /// <summary>Runs sweep.yaml as a Slurm job with one GPU for each task, and returns the results of the tasks.</summary>
    /// <param name="faults">The NULLGPU_FAIL of each task.</param>
    private static async Task<List<CommandResult>> RunJob(Scenario scenario, int job, string[] faults)
    {
        var tasks = faults.Select(StartTask).ToList();
        foreach (var task in tasks)
        {
            Assert.True(await task.WaitForExit(Deadline.Training) == 0, $"{task}");
        }

        return tasks.ConvertAll(task => new CommandResult(0, task.Output.Text, task.Errors.Text));

        DivcoProcess StartTask(string fault, int rank)
        {
            var variables = new Dictionary<string, string>
            {
                ["SLURM_JOB_ID"] = $"{job}",
                ["SLURM_STEP_ID"] = "0",
                ["SLURM_STEP_NUM_TASKS"] = $"{faults.Length}",
                ["SLURM_PROCID"] = $"{rank}",
                ["NULLGPU_FAIL"] = fault,
            };
            string[] run =
            [
                "run",
                "sweep.yaml",
                "--devices",
                $"cuda:{rank}",
                "--results",
                $"job{job}",
                "--output",
                "json",
            ];
            return scenario.Start($"task {rank} of job {job}", Installation.Divco, run, node: null, variables);
        }
    }

    private static IEnumerable<NullGpuEvent> FindEventsBeforeFault(Scenario scenario)
    {
        var log = scenario.GpuLog.Events;
        var fault = Assert.Single(log, entry => entry.Kind == "injected");
        return log.Where(entry => entry.Process == fault.Process).TakeWhile(entry => entry != fault);
    }

    /// <summary>
    /// Returns the NULLGPU_FAIL with which a GPU lacks memory soon after <see cref="UpdatesBeforeFault"/> updates.
    /// It needs the trace of an undisturbed run with a process for each GPU, because each process counts all its launches.
    /// </summary>
    private static string ChooseFault(IReadOnlyList<NullGpuEvent> log, int gpu)
    {
        var update = log.Where(entry => entry.Kind == "update" && entry.Gpu == gpu).ElementAt(UpdatesBeforeFault - 1);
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

    private static async Task RestartAfterEachTry(Server server)
    {
        for (var tries = 0; tries < 3; tries++)
        {
            Assert.Equal(ServerExitCode.OrderlyRestart, await server.Process.WaitForExit(Deadline.Training));
            await server.Start();
        }
    }

    private static Scenario CreateScenario()
    {
        var scenario = new Scenario();
        scenario.UseNullGpus(2);
        return scenario;
    }

    /// <summary>Returns a trial with a shard for each worker, which saves only its last step.</summary>
    private static string WithoutCheckpoints(int steps, int workers = 1) =>
        Specs.Tiny(steps, workers, every: steps).Replace("{data: 4}", $"{{data: {workers}}}");

    private static string Wide(int workers) =>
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
                batch_size: 32
                negatives: 6
                contrast_every: 1
                shards: {data: 4}
                steps: 2
                checkpoint: {every: 2}
            """;
}
