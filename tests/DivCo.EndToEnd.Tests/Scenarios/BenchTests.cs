namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of <c>divco-bench</c> with small sizes. They don't check times, which depend on the machine.</summary>
public sealed class BenchTests
{
    [Theory]
    [InlineData("grpc")]
    [InlineData("local")]
    [Trait("speed", "long")]
    public async Task Measured_all_reduces_are_checked_and_leave_no_server(string link)
    {
        await using var scenario = new Scenario();
        var bench = await Run(
            scenario,
            "allreduce",
            "--ranks",
            "2",
            "--bytes",
            "65536",
            "--link",
            link,
            "--repeats",
            "1",
            "--output",
            "json"
        );
        bench.MustSucceed();
        var reduced = bench.Json.GetProperty("allreduce");
        Assert.True(reduced.GetProperty("checked").GetInt32() > 0);
        Assert.Empty(scenario.Processes.Servers());
    }

    [Fact]
    public async Task A_size_that_is_none_is_named()
    {
        await using var scenario = new Scenario();
        var bench = await Run(scenario, "allreduce", "--bytes", "7");
        Assert.Equal(2, bench.ExitCode);
        Assert.Mentions(bench.Errors, "--bytes 7:", "4");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task The_measured_step_trains_the_same_weights_as_the_bare_loop()
    {
        await using var scenario = new Scenario();
        var spec = scenario.Write("tiny.yaml", Specs.Tiny());

        var step = await Run(scenario, "step", spec, "--steps", "4", "--repeats", "1", "--output", "json");
        step.MustSucceed();
        Assert.True(step.Json.GetProperty("same_weights").GetBoolean());
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Ended_trials_leave_no_open_files()
    {
        await using var scenario = new Scenario();
        var spec = """
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: many-trials}
            spec:
              method: random
              limits: {max_trials: 50, max_concurrent: 1}
              parameters: {optimizer.lr: {distribution: log_uniform, min: 0.00001, max: 0.001}}
              trial: {steps: 2, batch_size: 2, diversity_loss: none, dataset: {name: modes}, model: {width: 1}}
            """;
        var bench = await Run(scenario, "growth", scenario.Write("sweep.yaml", spec), "--output", "json");
        bench.MustSucceed();
        var files = bench
            .Json.GetProperty("tenths")
            .EnumerateArray()
            .Select(tenth => tenth.GetProperty("server").GetProperty("open_files").GetDouble())
            .ToList();
        Assert.InRange(files[^1], 1, files[1] + 20); // one file for each trial would add 40
    }

    private static async Task<CommandResult> Run(Scenario scenario, params string[] arguments)
    {
        var process = scenario.Start("divco-bench", Installation.Benchmarks, arguments);
        var exitCode = await process.WaitForExit(Deadline.Training);
        return new CommandResult(exitCode, process.Output.Text, process.Errors.Text);
    }
}
