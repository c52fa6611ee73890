using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of what a user of <c>divco run</c> sees of CUDA graphs, on a null GPU.</summary>
public sealed class CudaGraphTests
{
    private const string Warning = "without CUDA graphs";
    private const string WithGraphs = "{workers: 1, cuda_graphs: true}";

    [Fact]
    [Trait("speed", "long")]
    public async Task A_trial_whose_capture_fails_succeeds_and_shows_the_reason()
    {
        var (result, _) = await Run(WithGraphs, fault: "instantiate:2");
        result.MustSucceed();
        Assert.Mentions(result.Output, Warning, "out of memory");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task The_hash_is_the_same_with_graphs_without_them_and_if_they_run_out_of_memory_or_break_the_GPU()
    {
        var (with, replays) = await Run(WithGraphs, null, "--output", "json");
        Assert.NotEqual(0, replays);
        Assert.DoesNotContain(Warning, with.Output, StringComparison.Ordinal);

        (var without, replays) = await Run("{workers: 1}", null, "--output", "json");
        Assert.Equal(0, replays);

        // The first two launches are the graph's test and its first step.
        var (late, _) = await Run(WithGraphs, "graph_launch:2:3", "--output", "json");
        Assert.Mentions(late.Output, Warning, "memory");

        // Every replay meets an illegal address, which ends the server.
        var (broken, _) = await Run(WithGraphs, "graph_launch:700", "--output", "json");
        Assert.Mentions(broken.Output, Warning, "cuda_graphs: false");
        Assert.Single(new[] { with, without, late, broken }.Select(StateHash).Distinct());

        static string StateHash(CommandResult run)
        {
            run.MustSucceed();
            return ResultsJson.Read<Sweep>(run.Json.GetRawText()).Status.Trials[0].Checkpoint.StateSha256;
        }
    }

    /// <param name="fault">The value of NULLGPU_FAIL. Null if nothing fails.</param>
    /// <returns>The result of the command, and the number of graphs that the GPU has launched.</returns>
    private static async Task<(CommandResult Result, long Replays)> Run(
        string resources,
        string? fault,
        params string[] options
    )
    {
        await using var scenario = new Scenario();
        scenario.UseNullGpus(1);
        if (fault is not null)
        {
            scenario.Environment["NULLGPU_FAIL"] = fault;
        }

        var spec = Specs
            .Tiny(steps: 6, workers: 1, every: 6)
            .Replace("{workers: 1}", resources)
            .Replace("{data: 4}", "{data: 1}");
        var result = await scenario.Run([
            "run",
            scenario.Write("tiny.yaml", spec),
            "--devices",
            "cuda:0",
            "--results",
            scenario.Results,
            .. options,
        ]);
        return (
            result,
            scenario.GpuLog.Events.LastOrDefault(entry => entry.Kind == "update")?.Counters!.GraphLaunches ?? 0
        );
    }
}
