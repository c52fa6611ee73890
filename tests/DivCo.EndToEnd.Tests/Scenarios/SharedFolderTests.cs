using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that the sweeps of one results folder don't block each other.</summary>
[Trait("speed", "long")]
public sealed class SharedFolderTests
{
    private const int Endless = 1_000_000;

    [Fact]
    public async Task Commands_reach_the_run_of_their_sweep_and_a_kill_disturbs_no_other()
    {
        await using var scenario = new Scenario();
        var first = scenario.Divco(Run(scenario, "a", Endless));
        var second = scenario.Divco(Run(scenario, "b", Endless));
        await first.WaitForLine("/0 checkpoint ", Deadline.Training);
        await second.WaitForLine("/0 checkpoint ", Deadline.Training);
        Assert.Mentions((await scenario.Run("list")).Output, "a ", "running", "b ", "running");
        (await scenario.Run(Run(scenario, "a", Endless))).MustEndWith(2);
        (await scenario.Run("extend", "b", "--set", "limits.max_hours=5")).MustSucceed();

        // A run's server shows the other sweep, but never changes it.
        var address = (await first.WaitForLine("board --server")).Split(' ')[^1].TrimEnd(')');
        Assert.Mentions((await scenario.Run("get", "b", "--server", address)).Output, "running");
        await second.Kill();
        Assert.Mentions((await scenario.Run("get", "b")).Output, "interrupted");
        Assert.Mentions((await scenario.Run("resume", "b", "--server", address)).Errors, "divco run");

        var resumed = scenario.Divco("resume", "b", "--devices", "cpu:1");
        await resumed.WaitForLine("trains on", Deadline.Training);
        (await scenario.Run("stop", "b")).MustSucceed();
        await resumed.WaitForExit();
        (await scenario.Run("delete", "b", "--yes")).MustSucceed();

        Assert.False(first.HasExited);
        (await scenario.Run("stop", "a")).MustSucceed();
        await first.WaitForExit();
        Assert.Empty(Directory.GetDirectories(new ResultsLayout(scenario.Results).Runs));
    }

    [Fact]
    public async Task Two_runs_that_start_together_take_different_GPUs()
    {
        await using var scenario = new Scenario();
        scenario.UseNullGpus(2);
        var file = scenario.Write("sweep.yaml", Specs.Tiny(Endless, workers: 1));
        var first = scenario.Divco("run", file, "--id", "a");
        var second = scenario.Divco("run", file, "--id", "b");
        string[] lines =
        [
            await first.WaitForLine("training a on cuda:"),
            await second.WaitForLine("training b on cuda:"),
        ];
        Assert.Single(lines, line => line.Contains("cuda:0", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Extend_trains_without_a_server()
    {
        await using var scenario = new Scenario();
        (await scenario.Run(Run(scenario, "s", steps: 4))).MustSucceed();
        (await scenario.Run("extend", "s", "--trials", "1")).MustSucceed();
        var status = (await scenario.Run("get", "s", "--output", "json")).Json.GetProperty("status");
        Assert.Equal(2, status.GetProperty("counts").GetProperty("succeeded").GetInt32());
        Assert.Empty(scenario.Processes.Servers());
    }

    [Fact]
    public async Task A_server_lists_and_deletes_a_sweep_of_another_version()
    {
        await using var scenario = new Scenario();
        await scenario.Server("lab", devices: 0);
        await scenario.Submit(Specs.Tiny(), "--id", "new");
        var layout = new ResultsLayout(scenario.Results);
        var old = layout.GetSweep("old");
        Directory.CreateDirectory(old.Root);
        File.Copy(layout.GetSweep("new").SpecPath, old.SpecPath);
        var decisions = File.ReadAllText(layout.GetSweep("new").Decisions);
        File.WriteAllText(old.Decisions, decisions.Replace("batch_size", "rows_per_step", StringComparison.Ordinal));

        var listed = await scenario.Run("list");
        Assert.Mentions(listed.Output, "new", "old");
        Assert.Mentions(listed.Errors, "old", "another version", "rows_per_step");

        (await scenario.Run("delete", "old", "--yes")).MustSucceed();
        Assert.False(Directory.Exists(old.Root));
    }

    private static string[] Run(Scenario scenario, string id, int steps) =>
        ["run", scenario.Write($"{id}.yaml", Specs.Tiny(steps, workers: 1)), "--id", id, "--devices", "cpu:1"];
}
