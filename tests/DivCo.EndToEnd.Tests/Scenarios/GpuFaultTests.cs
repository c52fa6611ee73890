using DivCo.Platform;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Commands on a machine whose GPUs others use too, and on GPUs that fail.</summary>
public sealed class GpuFaultTests
{
    /// <summary>A fault in the first step. The checks of a GPU that is opened take about 190 launches.</summary>
    private const string IllegalAccess = "launch:700:380";

    [Fact]
    public async Task A_run_opens_only_the_chosen_GPUs_and_continues_in_a_new_process_after_a_lack_of_memory()
    {
        await using var scenario = CreateScenario();
        scenario.Environment["CUDA_VISIBLE_DEVICES"] = "0,3,1";
        scenario.Environment["NULLGPU_FAIL"] = "elementwise:2:900";
        scenario.Environment["NULLGPU_FAIL_FILE"] = scenario.Write("fail-once", "");
        var spec = Specs.Tiny(steps: 6, every: 6);
        scenario.Write("sweep.yaml", spec.Replace("{data: 4}", "{data: 2}"));
        var result = await scenario.Run("run", "sweep.yaml", "--devices", "cuda:1,2", "--output", "json");
        result.MustSucceed();
        Assert.Mentions(
            result.Errors,
            $"code {ServerExitCode.OrderlyRestart}",
            "ran out of memory",
            "from the checkpoint"
        );

        var log = scenario.GpuLog;
        Assert.Equal([1, 3], log.Contexts);
        Assert.Equal(2, log.Events.Where(one => one.Kind == "update").DistinctBy(one => one.Process).Count());
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Verify_opens_only_the_chosen_GPUs()
    {
        await using var scenario = CreateScenario();
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 3));
        (await scenario.Run("verify", "sweep.yaml", "--devices", "cuda:3,1", "--workers", "1,2")).MustSucceed();
        Assert.Equal([1, 3], scenario.GpuLog.Contexts);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_trial_that_keeps_losing_its_GPU_fails_with_the_error_of_CUDA()
    {
        await using var scenario = CreateScenario();
        scenario.Environment["NULLGPU_FAIL"] = IllegalAccess;
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 2, workers: 1));
        var result = await scenario.Run("run", "sweep.yaml", "--devices", "cuda:1", "--output", "json");
        result.MustEndWith(1);

        var trial = result.Json.GetProperty("status").GetProperty("trials")[0];
        var reason = trial.GetProperty("reason").GetString();
        Assert.Mentions(reason, "3", "cuda:1", "illegal memory access");
        Assert.DoesNotContain("frame #", reason, StringComparison.Ordinal);
        Assert.Mentions(result.Errors, $"code {ServerExitCode.Restart}", "illegal memory access");
        Assert.Equal(3, scenario.GpuLog.Events.Count(one => one.Kind == "injected"));
    }

    /// <summary>After an illegal memory access, every later GPU call in the process would fail. So the server exits and is restarted.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task A_GPU_that_its_process_has_lost_ends_the_process_and_not_the_trial()
    {
        await using var scenario = CreateScenario();
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 2, workers: 1));
        string[] run = ["run", "sweep.yaml", "--devices", "cuda:1", "--output", "json"];
        var undisturbed = Hashes.From(await scenario.Run([.. run, "--results", "elsewhere"]));

        scenario.Environment["NULLGPU_FAIL"] = IllegalAccess;
        scenario.Environment["NULLGPU_FAIL_FILE"] = scenario.Write("fail-once", "");
        var result = await scenario.Run(run);
        Assert.Equal(undisturbed, Hashes.From(result));
        Assert.Mentions(result.Errors, $"code {ServerExitCode.Restart}", "illegal memory access");
        Assert.Single(scenario.GpuLog.Events, one => one.Kind == "injected");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_run_that_has_chosen_its_GPU_takes_an_idle_one_after_an_error()
    {
        await using var scenario = CreateScenario();
        scenario.Environment["NULLGPU_FAIL"] = "launch:214:2000"; // later than the end of a GPU's test
        scenario.Environment["NULLGPU_FAIL_FILE"] = scenario.Write("fail-once", "");
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 4, workers: 1));
        var result = await scenario.Run("run", "sweep.yaml", "--output", "json");
        result.MustSucceed();
        Assert.Mentions(result.Errors, "cuda:2 instead of cuda:1");
        Assert.Single(scenario.GpuLog.Events, one => one.Kind == "injected");
        Assert.Contains(scenario.GpuLog.Events, one => one is { Kind: "update", Gpu: 2 });
    }

    /// <summary>Returns a machine with four GPUs, of which somebody has filled the first. conda's libraries aren't on the library path.</summary>
    private static Scenario CreateScenario()
    {
        var scenario = new Scenario();
        scenario.UseNullGpus(4);
        scenario.Environment["NULLGPU_FULL"] = "0";
        scenario.Environment["LD_LIBRARY_PATH"] = scenario.Environment["LD_LIBRARY_PATH"].Split(':')[0];
        return scenario;
    }
}
