namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests with real servers on null GPUs: the weights depend neither on the number of GPUs and processes, nor on a kill.</summary>
public sealed class GpuHashTests
{
    private const int Steps = 4;

    [Fact]
    public async Task Eight_GPUs_in_two_processes_give_the_hash_of_one_GPU_although_a_process_is_killed()
    {
        await using var scenario = new Scenario();
        scenario.UseNullGpus(8);
        await Serve(scenario, "north", first: 0, count: 4);
        var alone = await Train(scenario, "{workers: 1}");

        var south = await Serve(
            scenario,
            "south",
            first: 4,
            count: 4,
            kill: "device=south/gpu-a4a4a4a4,update=5,phase=before_send"
        );
        Assert.Equal(alone, await Train(scenario, "{workers: [4, 8]}"));
        Assert.Equal(128 + (int)Signal.Kill, await south.Process.WaitForExit());
        Assert.Equal([4, 5, 6, 7], TrainedGpus(scenario, south));
        Assert.Empty(scenario.GpuLog.Problems);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_kill_during_a_large_exchange_with_TLS_keeps_the_hash()
    {
        await using var scenario = new Scenario();
        scenario.UseNullGpus(2);
        string[] secure = ["--tls", await scenario.Secure("submitter"), "--tokens", scenario.TokenFile()];
        var spec = Specs
            .Tiny(steps: 2, workers: 1)
            .Replace("width: 4", "width: 160")
            .Replace("{data: 4}", "{data: 2}")
            .Replace("batch_size: 8", "batch_size: 4");
        await scenario.Server("north", options: [.. secure, "--devices", "cuda:0"]);
        var alone = await (await scenario.Submit(spec)).WaitForSuccess();

        var south = await scenario.Server(
            "south",
            kill: "device=south/,update=3,phase=after_first_chunk",
            options: [.. secure, "--devices", "cuda:1"]
        );
        var sweep = await scenario.Submit(spec.Replace("{workers: 1}", "{workers: [1, 2]}"));
        Assert.Equal(Hashes.From(alone), Hashes.From(await sweep.WaitForSuccess()));
        Assert.Equal(128 + (int)Signal.Kill, await south.Process.WaitForExit());
        Assert.Empty(scenario.GpuLog.Problems);

        // A gradient of this size takes several buckets and connections.
        Assert.Contains(scenario.GpuLog.Steps(gpu: 1, updatesPerStep: 1), update => update.UpPinned > 12 << 20);
    }

    private static Task<Server> Serve(Scenario scenario, string name, int first, int count, string? kill = null) =>
        scenario.Server(
            name,
            kill: kill,
            options: ["--devices", $"cuda:{string.Join(',', Enumerable.Range(first, count))}"]
        );

    private static async Task<Hashes> Train(Scenario scenario, string resources)
    {
        var spec = Specs
            .Tiny(Steps, workers: 1, every: Steps)
            .Replace("{workers: 1}", resources)
            .Replace("{width: 4,", "{norm: instance, width: 4,")
            .Replace("{data: 4}", "{data: 4, negatives: 2}\n    contrast_every: 1");
        var sweep = await scenario.Submit(spec);
        return Hashes.From(await sweep.WaitForSuccess());
    }

    private static IEnumerable<int> TrainedGpus(Scenario scenario, Server server) =>
        scenario
            .GpuLog.Events.Where(entry => entry.Kind == "update" && entry.Process == server.Process.Id)
            .Select(entry => entry.Gpu)
            .Distinct()
            .Order();
}
