namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs a row of each part of tests/gpu on null GPUs, so that nobody spends the time of a real GPU on a fault of the script.</summary>
[Trait("speed", "long")]
public sealed class GpuScriptTests
{
    [Theory]
    [InlineData("networks/classes", "2-killed, 1-to-2, 2-in-one-server")]
    [InlineData("readme/search", "search/[0-3] wins")]
    [InlineData("first-day", "promises [0-9]+ s .* all take [0-9]+ s")]
    public async Task A_row_for_a_built_in_task_passes_with_the_smallest_sizes(string row, string result)
    {
        await using var scenario = CreateScenario();
        Assert.Matches(result, await Run(scenario, row));
    }

    [Theory]
    [InlineData("ready/devices", "libtorch .* driver")]
    [InlineData("ready/python", "PyTorch 2")]
    [InlineData("step", "[0-9a-f]{12} .* 2-killed, 1-to-2")]
    [InlineData("cublas", "[0-9a-f]{12} .* 2-killed, 1-to-2")]
    [InlineData("idioms/gan", "resume at step 20")]
    [InlineData("oom/later-step", "out of GPU memory")]
    [InlineData("route", "[0-9a-f]{12} .* 2-killed")]
    [InlineData("shards", "[0-9a-f]{12} for workers 1, 2")]
    [InlineData("fsdp", "[0-9a-f]{12} for workers 1, 2")]
    [InlineData("memory", "host memory: [0-9.]+ bytes.*GPU memory: [0-9.]+ bytes")]
    [InlineData("ddp", "times DDP, [0-9.]+ times deterministic DDP.*exact: false: [0-9.]+ ms")]
    [InlineData("cost/gan", "exact/deterministic [0-9.]+ .* inexact/free [0-9.]+")]
    public async Task A_row_for_a_loop_in_Python_passes_with_the_smallest_sizes(string row, string result)
    {
        Assert.SkipWhen(NullGpus.Python is null, "needs PyTorch for CUDA; see tests/null-gpu/README.md");
        await using var scenario = CreateScenario();
        scenario.Environment["PYTHON"] = NullGpus.Python;
        Assert.Matches(result, await Run(scenario, row));
    }

    [Fact]
    public async Task The_trial_that_runs_out_of_memory_does_so_on_a_large_GPU()
    {
        await using var scenario = CreateScenario();
        scenario.Environment["NULLGPU_MIB"] = "143000";
        await Run(scenario, "oom/built-in");
    }

    [Fact]
    public async Task A_finding_of_the_sanitizer_fails_the_command()
    {
        await using var scenario = CreateScenario();
        var standIn = scenario.Write(
            "compute-sanitizer",
            "#!/bin/bash\nwhile [[ $1 == --* ]]; do shift; done\n\"$@\" && echo '========= ERROR SUMMARY: 3 errors'\n"
        );
        File.SetUnixFileMode(standIn, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        scenario.Environment["PATH"] = $"{scenario.Folder}:{scenario.Environment["PATH"]}";
        Assert.Mentions(await Run(scenario, "sanitizer/classes", passes: false), "3 errors");
    }

    private static Scenario CreateScenario()
    {
        Assert.SkipWhen(NullGpus.Missing is not null, NullGpus.Missing ?? "");
        var scenario = new Scenario();
        scenario.UseNullGpus(2);
        scenario.Environment["GPU_RESULTS"] = scenario.Results;
        return scenario;
    }

    /// <summary>Runs a row, checks its outcome and the exit code, and returns its line of the table.</summary>
    private static async Task<string> Run(Scenario scenario, string row, bool passes = true)
    {
        scenario.Environment["DIVCO"] = Installation.Divco;
        var command = Path.Combine(Installation.Repository, "tests/gpu");
        var script = scenario.Start("tests/gpu", command, ["--small", "--minutes", "40", row]);
        Assert.True(await script.WaitForExit(TimeSpan.FromMinutes(20)) == (passes ? 0 : 1), $"{script}");
        Assert.Empty(scenario.GpuLog.Problems);

        var start = $"| {row} | {(passes ? "passed" : "FAILED")} |";
        var table = File.ReadAllLines(Path.Combine(scenario.Results, "table.md"));
        return Assert.Single(table, line => line.StartsWith(start, StringComparison.Ordinal));
    }
}
