namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Real servers train the shards of tests/python/shard_steps.py, and one of them leaves or dies.</summary>
[Trait("speed", "long")]
public sealed class ShardMoveTests : IAsyncDisposable
{
    private readonly Scenario _scenario = new();

    private string Calls => Path.Combine(_scenario.Folder, "calls");

    public ValueTask DisposeAsync() => _scenario.DisposeAsync();

    [Theory]
    [InlineData(4, "grpc", false)]
    [InlineData(2, "direct", true)]
    public async Task A_server_that_leaves_costs_no_step_and_one_that_dies_costs_no_bit(
        int shards,
        string route,
        bool dies
    )
    {
        await Serve("west");
        var alone = await (await _scenario.Submit(Describe(shards, "workers: 1"))).WaitForSuccess();
        var first = await Serve("east");
        File.WriteAllText(Calls, "");
        var brake = Directory.CreateDirectory(Path.Combine(_scenario.Folder, "brake"));
        var sweep = await _scenario.Submit(Describe(shards, $"workers: 2, route: {route}"));
        await Deadline.Until(
            "all shards are in step 4",
            () => File.ReadAllLines(Calls).Length == shards,
            Deadline.Training
        );

        await Serve("north");
        await (dies ? first.Process.Kill() : first.Stop());
        brake.Delete();

        var moved = await sweep.WaitForSuccess();
        Assert.Equal(Hashes.From(alone), Hashes.From(moved));
        Assert.Equal(dies ? 2 * shards : shards, File.ReadAllLines(Calls).Length);
        Assert.DoesNotContain("gRPC", moved.Status.Trials[0].Warning, StringComparison.Ordinal);
    }

    private Task<Server> Serve(string name)
    {
        TestPython.Require("torch");
        _scenario.Environment["DIVCO_PYTHON"] = TestPython.Program;
        return _scenario.Server(name, devices: 1, options: ["--allow-code", "--python-only"]);
    }

    private string Describe(int shards, string resources) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: moved}
            spec:
              resources: { {{resources}} }
              trial:
                module: {{Installation.Repository}}/tests/python/shard_steps.py:Braked.main
                arguments: {folder: {{_scenario.Folder}} }
                batch_size: 16
                shards: {data: {{shards}} }
                steps: 40
                checkpoint: {every: 40}
            """;
}
