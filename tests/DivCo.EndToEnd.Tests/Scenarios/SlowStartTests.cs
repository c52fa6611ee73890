namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>A start that is stuck in one phase names that phase.</summary>
[Trait("speed", "slow")]
public sealed class SlowStartTests
{
    /// <summary>A pipe stands for a library on a slow disk: the dynamic loader waits for it, and holds its lock meanwhile.</summary>
    [Fact]
    public async Task A_server_names_the_libtorch_that_it_waits_for()
    {
        await using var scenario = new Scenario();
        Assert.Equal(0, await scenario.Start("mkfifo", "mkfifo", ["libtorch_cpu.so"]).WaitForExit());
        scenario.Environment["DIVCO_LIBTORCH"] = scenario.Folder;
        using var server = new Server(scenario, "only", devices: 1, node: null, options: []);
        server.Begin();

        var line = await WaitForLine(server.Process, "loading libtorch");
        Assert.Mentions(line, "starting", scenario.Folder);
    }

    [Fact]
    public async Task A_run_names_the_GPU_that_its_server_waits_for()
    {
        await using var scenario = new Scenario();
        scenario.UseNullGpus(2);
        scenario.Environment["NULLGPU_FAULTS"] = scenario.Folder;
        scenario.Write("1.hung", "");
        var file = scenario.Write("sweep.yaml", Specs.Tiny(steps: 2, workers: 2));
        var run = scenario.Divco("run", file, "--devices", "cuda:0,1");

        var line = await WaitForLine(run, "testing cuda:1");
        Assert.Mentions(line, "server", "starting");
    }

    private static Task<string> WaitForLine(DivcoProcess process, string activity)
    {
        return Deadline.Until($"a line with '{activity}'", () => Task.FromResult(Find()), instead: process.ToString);

        string? Find() =>
            process
                .Output.Lines.Concat(process.Errors.Lines)
                .FirstOrDefault(line => line.Contains(activity, StringComparison.Ordinal));
    }
}
