namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Real servers train the loops of tests/python/killed_steps.py, while children, loaders and servers are killed.</summary>
public sealed class StepKillTests
{
    /// <summary>The files in which the loop records its kills.</summary>
    private static readonly string[] _kills = ["killed-loader", "killed-child", "killed-in-exchange"];

    [Fact]
    public Task Two_workers_give_the_hash_of_one_although_children_a_loader_and_a_server_are_killed() =>
        CompareWithOneWorker(onGpus: false);

    [Fact]
    [Trait("speed", "long")]
    public Task Kills_leave_the_hash_unchanged_on_GPUs_too() => CompareWithOneWorker(onGpus: true);

    [Fact]
    [Trait("speed", "long")]
    public async Task A_hanging_child_and_its_loaders_end_with_their_killed_server()
    {
        await using var scenario = CreateScenario();
        var server = await scenario.Server("only", options: "--allow-code");
        await Submit(scenario, "Hanging", "workers: 1, dataloader_workers: 2", kills: false, shards: 1);
        var sign = Path.Combine(scenario.Folder, "hangs");
        await Deadline.Until("the step to hang", () => File.Exists(sign), Deadline.Training);
        Assert.Equal(3, ListChildren(scenario).Count);

        await server.Kill();
        await WaitForEndOfChildren(scenario);
    }

    private static async Task CompareWithOneWorker(bool onGpus)
    {
        await using var scenario = CreateScenario();
        if (onGpus)
        {
            Assert.SkipWhen(NullGpus.Python is null, "needs PyTorch for CUDA; see tests/null-gpu/README.md");
            scenario.UseNullGpus(3);
            scenario.Environment["DIVCO_PYTHON"] = NullGpus.Python;
        }

        await Serve("north", gpu: 0, kill: null);
        var undisturbed = await Submit(scenario, "Killed", "workers: 1, dataloader_workers: 1", kills: false);
        var alone = await undisturbed.WaitForSuccess();

        // The server dies after the loop's own kills, and after the checkpoint that follows them.
        var south = await Serve("south", gpu: 1, "device=south/,update=10,phase=after_first_chunk");
        var disturbed = await Submit(scenario, "Killed", "workers: 2, dataloader_workers: 1", kills: true);
        Assert.Equal(128 + (int)Signal.Kill, await south.Process.WaitForExit(Deadline.Training));
        await Serve("west", gpu: 2, kill: null);

        Assert.Equal(Hashes.From(alone), Hashes.From(await disturbed.WaitForSuccess()));
        Assert.All(_kills, kill => Assert.True(File.Exists(Path.Combine(scenario.Folder, kill)), kill));
        await WaitForEndOfChildren(scenario);

        Task<Server> Serve(string name, int gpu, string? kill) =>
            scenario.Server(name, kill: kill, options: ["--allow-code", "--devices", onGpus ? $"cuda:{gpu}" : "cpu:1"]);
    }

    private static Scenario CreateScenario()
    {
        TestPython.Require("torch");
        return new() { Environment = { ["DIVCO_PYTHON"] = TestPython.Program } };
    }

    private static Task<SweepDriver> Submit(
        Scenario scenario,
        string trainer,
        string resources,
        bool kills,
        int shards = 3
    ) =>
        scenario.Submit(
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: own}
            spec:
              resources: { {{resources}} }
              trial:
                module: {{Installation.Repository}}/tests/python/killed_steps.py:{{trainer}}.main
                arguments: {kills: {{(kills ? "true" : "false")}} }
                batch_size: 6
                shards: {data: {{shards}} }
                steps: 12
                checkpoint: {every: 4}
            """
        );

    /// <summary>Returns the children, and their loaders, which PyTorch names.</summary>
    private static IReadOnlyList<int> ListChildren(Scenario scenario) =>
        [.. scenario.Processes.Named("divco-child"), .. scenario.Processes.Named("pt_data_worker")];

    private static Task WaitForEndOfChildren(Scenario scenario) =>
        Deadline.Until(
            "all children and loaders to end",
            () => ListChildren(scenario).Count == 0,
            instead: () => $"these are left: {string.Join(", ", ListChildren(scenario))}"
        );
}
