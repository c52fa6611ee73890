using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that a run on a null GPU trains several trials of a search at once, and that they get the weights that they get alone.</summary>
[Trait("speed", "long")]
public sealed class GpuSharingTests(ITestOutputHelper output)
{
    private const string Shared = "3 trials at a time share 1 GPU";

    [Fact]
    public async Task A_search_shares_its_GPU_and_goes_on_alone_after_running_out_of_memory()
    {
        await using var scenario = new Scenario();
        scenario.UseNullGpus(1);
        scenario.Environment["DOTNET_PROCESSOR_COUNT"] = "8";
        var spec = Specs
            .Tiny(steps: 8, workers: 1, every: 8)
            .Replace("max_trials: 1, max_concurrent: 1", "max_trials: 3")
            .Replace("{data: 4}", "{data: 1}");
        scenario.Write("sweep.yaml", spec);

        var alone = await Train("alone", "--devices", "cuda:0");
        Assert.DoesNotContain("measuring", alone.Errors, StringComparison.Ordinal);

        var shared = await Train("shared");
        Assert.Mentions(shared.Errors, Shared, "MiB", "--devices cuda:0");
        Assert.Equal(alone.Hashes, shared.Hashes);
        Assert.Contains("a0a0a0a0-3", ReadServerLog("shared"), StringComparison.Ordinal);

        // The measurement launches fewer kernels than this, and the trials launch more before they have their graphs.
        scenario.Environment["NULLGPU_FAIL"] = "elementwise:2:1200";
        scenario.Environment["NULLGPU_FAIL_FILE"] = scenario.Write("fail-once", "");
        var disturbed = await Train("disturbed");
        Assert.Mentions(disturbed.Errors, Shared, "ran out of memory", "each trial has its own GPU");
        Assert.Equal(alone.Hashes, disturbed.Hashes);
        Assert.Empty(scenario.GpuLog.Problems);

        async Task<(string[] Hashes, string Errors)> Train(string results, params string[] options)
        {
            var result = await scenario.Run(["run", "sweep.yaml", "--results", results, "-o", "json", .. options]);
            output.WriteLine(result.Errors);
            result.MustSucceed();
            var trials = ResultsJson.Read<Sweep>(result.Json.GetRawText()).Status.Trials;
            Assert.Equal([State.Succeeded, State.Succeeded, State.Succeeded], trials.Select(trial => trial.State));
            return ([.. trials.Select(trial => trial.Checkpoint.StateSha256)], result.Errors);
        }

        string ReadServerLog(string results) =>
            File.ReadAllText(Directory.GetFiles(Path.Combine(scenario.Folder, results, ".divco/logs")).Single());
    }
}
