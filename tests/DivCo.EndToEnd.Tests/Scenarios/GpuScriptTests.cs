using System.Text.Json;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Runs every part of tests/gpu on null GPUs, so that nobody spends the time of a real GPU on a fault of the script.</summary>
[Trait("speed", "release")]
public sealed class GpuScriptTests
{
    [Theory]
    [InlineData("ready")]
    [InlineData("hashes")]
    [InlineData("together")]
    [InlineData("picture")]
    public async Task A_part_passes_with_the_smallest_sizes(string part)
    {
        await using var scenario = CreateScenario();
        await Run(scenario, part);
    }

    [Theory]
    [InlineData("step", "1-to-2: [0-9a-f]{16}")]
    [InlineData("cublas", "1-to-2: [0-9a-f]{16}")]
    [InlineData("route", "2-killed: [0-9a-f]{16}")]
    [InlineData("shards", "2: [0-9a-f]{16}")]
    [InlineData("fsdp", "2: [0-9a-f]{16}")]
    [InlineData("memory", "(?s)host memory . [0-9.]+ bytes.*GPU memory . [0-9.]+ bytes")]
    [InlineData("ddp", "times DDP; [0-9.]+ times deterministic DDP; [0-9a-f]{16}(?s:.*)exact: false . [0-9.]+ ms")]
    public async Task A_part_for_a_loop_in_Python_passes_and_fills_the_table(string part, string result)
    {
        Assert.SkipWhen(NullGpus.Python is null, "needs PyTorch for CUDA; see tests/null-gpu/README.md");
        await using var scenario = CreateScenario();
        scenario.Environment["PYTHON"] = NullGpus.Python;
        await Run(scenario, part);
        var table = File.ReadAllText(Path.Combine(scenario.Results, "table.md"));
        TestContext.Current.TestOutputHelper!.WriteLine(table);
        Assert.Mentions(table, "divco", "driver", "PyTorch 2.", $"| {part} | outcome | passed");
        Assert.Matches(result, table);
    }

    [Theory]
    [InlineData("pace", "32-4-tf32")]
    [InlineData("speed", "32-4-bf16")]
    public async Task A_part_measures_divco_and_PyTorch(string part, string trial)
    {
        await using var scenario = CreateScenario();
        scenario.Environment["PYTHON"] = NullGpus.Python ?? "false";
        scenario.Environment["TORCHDYNAMO_DISABLE"] = "1"; // a null GPU can't run compiled kernels
        var numbers = (await Run(scenario, part)).GetProperty("numbers");
        string[] names = NullGpus.Python is null ? ["divco"] : ["divco", "pytorch-eager", "pytorch-compiled"];
        Assert.All(names, name => Assert.True(numbers.GetProperty($"{name}-{trial}").GetDouble() > 0));
    }

    /// <summary>Uses the real sizes, for a small GPU and for an H200. Without values, they need no memory of the host.</summary>
    [Theory]
    [InlineData(8192)]
    [InlineData(143_000)]
    public async Task The_trials_that_run_out_of_memory_do_so_on_any_GPU(int mebibytes)
    {
        await using var scenario = CreateScenario();
        scenario.Environment["NULLGPU_MIB"] = $"{mebibytes}";
        scenario.Environment["NULLGPU_VALUES"] = "start";
        await Run(scenario, "failures");
    }

    [Fact]
    public async Task The_command_for_the_sanitizer_passes()
    {
        await using var scenario = CreateScenario();
        var standIn = scenario.Write(
            "compute-sanitizer",
            "#!/bin/bash\nwhile [[ $1 == --* ]]; do shift; done\nexec \"$@\"\n"
        );
        File.SetUnixFileMode(standIn, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        scenario.Environment["PATH"] = $"{scenario.Folder}:{scenario.Environment["PATH"]}";
        await Run(scenario, "sanitizer");
    }

    private static Scenario CreateScenario()
    {
        Assert.SkipWhen(NullGpus.Missing is not null, NullGpus.Missing ?? "");
        var scenario = new Scenario();
        scenario.UseNullGpus(2);
        scenario.Environment["GPU_RESULTS"] = scenario.Results;
        return scenario;
    }

    /// <summary>Runs a part, checks that it has passed, and returns its JSON file.</summary>
    private static async Task<JsonElement> Run(Scenario scenario, string part)
    {
        scenario.Environment["DIVCO"] = Installation.Divco;
        var script = scenario.Start("tests/gpu", Path.Combine(Installation.Repository, "tests/gpu"), ["--small", part]);
        Assert.True(await script.WaitForExit(TimeSpan.FromMinutes(20)) == 0, $"{script}");
        Assert.Empty(scenario.GpuLog.Problems);
        var result = JsonSerializer.Deserialize<JsonElement>(
            File.ReadAllText(Path.Combine(scenario.Results, $"{part}.json"))
        );
        Assert.Equal("passed", result.GetProperty("outcome").GetString());
        return result;
    }
}
