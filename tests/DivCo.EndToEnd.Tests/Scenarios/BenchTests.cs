using System.Text.Json;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Tests of <c>divco-bench</c> with small sizes, which take little time. The tests
/// only check that all results exist, because their values depend on the machine.
/// </summary>
public sealed class BenchTests
{
    [Fact]
    [Trait("speed", "long")]
    public Task An_all_reduce_is_measured_and_compared() => All_reduces_are_measured_and_compared("grpc");

    [Theory]
    [InlineData("local")]
    [Trait("speed", "long")]
    public async Task All_reduces_are_measured_and_compared(string link)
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
        foreach (var figure in (string[])["seconds", "algbw_gib_s", "busbw_gib_s"])
        {
            Positive(reduced.GetProperty(figure));
        }

        Positive(bench.Json.GetProperty("references").GetProperty("sockets").GetProperty("gib_s"));
        Positive(bench.Json.GetProperty("references").GetProperty("copy").GetProperty("gib_s"));
        var gloo = bench.Json.GetProperty("references").GetProperty("gloo");
        Assert.True(
            gloo.TryGetProperty("missing", out _)
                || gloo.GetProperty("algbw_gib_s").GetProperty("median").GetDouble() > 0
        );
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
    public async Task Steps_scaling_and_checkpoints_are_measured_and_compared()
    {
        await using var scenario = new Scenario();
        var spec = scenario.Write("tiny.yaml", Specs.Tiny());

        var step = await Run(scenario, "step", spec, "--steps", "4", "--repeats", "1", "--output", "json");
        step.MustSucceed();
        Assert.True(step.Json.GetProperty("same_weights").GetBoolean());
        Positive(step.Json.GetProperty("step_seconds"));
        Positive(step.Json.GetProperty("references").GetProperty("bare_loop").GetProperty("step_seconds"));
        Positive(step.Json.GetProperty("step_to_bare"));

        var scaling = await Run(scenario, "scaling", spec, "--steps", "4", "--repeats", "1", "--output", "json");
        scaling.MustSucceed();
        var workers = scaling.Json.GetProperty("workers").EnumerateArray().ToList();
        Assert.Equal([1, 2], workers.Select(one => one.GetProperty("workers").GetInt32()));
        Assert.All(workers, one => Positive(one.GetProperty("speedup")));
        Assert.All(workers, one => Positive(one.GetProperty("unrelated_speedup")));

        var checkpoint = await Run(scenario, "checkpoint", spec, "--repeats", "1", "--output", "json");
        checkpoint.MustSucceed();
        Positive(checkpoint.Json.GetProperty("wait_seconds"));
        Positive(checkpoint.Json.GetProperty("references").GetProperty("durable_write").GetProperty("gib_s"));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Ended_trials_leave_no_open_files()
    {
        await using var scenario = new Scenario();
        var folder = Path.Combine(Installation.Repository, "tests/DivCo.Bench");
        var spec = File.ReadAllText($"{folder}/many-trials.yaml")
            .Replace("2000", "100")
            .Replace("../", $"{folder}/../");
        var bench = await Run(scenario, "growth", scenario.Write("sweep.yaml", spec), "--output", "json");
        bench.MustSucceed();
        var files = bench
            .Json.GetProperty("tenths")
            .EnumerateArray()
            .Select(tenth => tenth.GetProperty("server").GetProperty("open_files").GetDouble())
            .ToList();
        Assert.InRange(files[^1], 1, files[1] + 40); // one file for each trial would add 80
    }

    private static async Task<CommandResult> Run(Scenario scenario, params string[] arguments)
    {
        var process = scenario.Start("divco-bench", Installation.Benchmarks, arguments);
        var exitCode = await process.WaitForExit(Deadline.Training);
        return new CommandResult(exitCode, process.Output.Text, process.Errors.Text);
    }

    private static void Positive(JsonElement spread)
    {
        Assert.True(spread.GetProperty("count").GetInt32() > 0);
        Assert.InRange(spread.GetProperty("median").GetDouble(), double.Epsilon, double.MaxValue);
    }
}
