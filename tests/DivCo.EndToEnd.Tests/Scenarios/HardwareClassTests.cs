using System.Text.Json;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that whatever changes the kernels either changes the hardware class, or has no effect.</summary>
public sealed class HardwareClassTests
{
    private static readonly string[] _run =
    [
        "run",
        "sweep.yaml",
        "--id",
        "s",
        "--devices",
        "cpu:1",
        "--output",
        "json",
    ];

    [Fact]
    [Trait("speed", "long")]
    public async Task A_checkpoint_of_the_other_maker_is_kept_and_not_continued()
    {
        await using var scenario = new Scenario();
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 4, workers: 1));
        scenario.Environment["DIVCO_SERVER_STOP_AFTER_STEP"] = "2";
        await scenario.Run(_run);
        scenario.Environment.Clear();
        var saved = Assert.Single(CheckpointFiles.Names(scenario, "s"));

        scenario.Environment["LD_PRELOAD"] = OtherMaker.Build(scenario.Folder);
        var refused = await scenario.Run(_run);
        refused.MustEndWith(1);
        Assert.Mentions(refused.Errors, saved, "float32 kernels", "--inexact");
        Assert.Equal([saved], CheckpointFiles.Names(scenario, "s"));

        // A variable that chooses kernels doesn't change the class.
        scenario.Environment.Clear();
        scenario.Environment["MKL_CBWR"] = "COMPATIBLE";
        var continued = await scenario.Run(_run);
        continued.MustSucceed();
        Assert.Mentions(continued.Errors, "MKL_CBWR=COMPATIBLE");
        Assert.False(ReadLastManifest(scenario).TryGetProperty("inexact", out _));
    }

    /// <summary>With this variable, libtorch would call an old interface of cuDNN, and the null GPU would end the process.</summary>
    [Fact]
    public async Task A_variable_that_chooses_kernels_does_not_reach_libtorch()
    {
        await using var scenario = new Scenario();
        scenario.UseNullGpus(1);
        scenario.Environment["TORCH_CUDNN_V8_API_DISABLED"] = "1";
        var result = await scenario.Run("devices", "--here");
        result.MustSucceed();
        Assert.Mentions(result.Errors, "warning", "TORCH_CUDNN_V8_API_DISABLED=1");
    }

    private static JsonElement ReadLastManifest(Scenario scenario)
    {
        var last = CheckpointFiles.Names(scenario, "s").Last();
        var path = Path.Combine(scenario.Results, "s", "trials", "0", "checkpoints", last, "manifest.json");
        return JsonSerializer.Deserialize<JsonElement>(File.ReadAllText(path));
    }
}
