namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Real servers train the step of tests/python/four_updates.py, and are killed between its four updates.</summary>
public sealed class StepKillTests
{
    /// <summary>Step 12 has all four updates, and GPUs replay it as a graph. An own step counts as 16 updates.</summary>
    private const int FirstUpdate = 12 * 16;

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    [Trait("speed", "long")]
    public async Task Three_workers_give_the_hash_of_one_although_two_are_killed_within_a_step(
        bool onGpus,
        bool withGraphs
    )
    {
        await using var scenario = new Scenario();
        if (onGpus)
        {
            scenario.UseNullGpus(3);
        }

        await Serve("north", gpu: 0, kill: null);
        var alone = await Train(scenario, "workers: 1, cuda_graphs: false");

        var east = await Serve("east", gpu: 1, $"device=east/,update={FirstUpdate + 1},phase=after_first_chunk");
        var west = await Serve("west", gpu: 2, $"device=west/,update={FirstUpdate + 2},phase=after_commit");
        var graphs = withGraphs ? "true" : "false";
        Assert.Equal(alone, await Train(scenario, $"workers: 3, elastic: {{min: 1, max: 3}}, cuda_graphs: {graphs}"));
        Assert.Equal(128 + (int)Signal.Kill, await east.Process.WaitForExit());
        Assert.Equal(128 + (int)Signal.Kill, await west.Process.WaitForExit());

        Task<Server> Serve(string name, int gpu, string? kill) =>
            scenario.Server(name, kill: kill, options: onGpus ? ["--devices", $"cuda:{gpu}"] : []);
    }

    private static async Task<Hashes> Train(Scenario scenario, string resources)
    {
        var step = Path.Combine(
            Installation.Repository,
            "tests/DivCo.Training.Tests/Tasks/Exported/Networks/four-updates.step"
        );
        var sweep = await scenario.Submit(
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: own}
            spec:
              metric: {name: loss_g}
              resources: { {{resources}} }
              trial:
                step: {{step}}
                dataset: {name: modes}
                batch_size: 6
                shards: {data: 3}
                steps: 16
            """
        );
        return Hashes.From(await sweep.WaitForSuccess());
    }
}
