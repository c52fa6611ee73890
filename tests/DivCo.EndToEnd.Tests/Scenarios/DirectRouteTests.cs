using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Real servers train the loop of tests/python/route_steps.py on the direct route. Each trial must end with the hashes of one worker.</summary>
public sealed class DirectRouteTests : IAsyncDisposable
{
    private const string Direct = "workers: 2, route: direct";

    /// <summary>The hashes of a single worker, by the number of shards. The tests of a class run one at a time.</summary>
    private static readonly Dictionary<int, Hashes> _alone = [];

    private readonly Scenario _scenario = new();

    /// <summary>Number of times that a worker has proved the route.</summary>
    private int Proofs =>
        _scenario
            .Servers.SelectMany(server => server.Process.Errors.Lines.Concat(server.Process.Output.Lines))
            .Count(line => line.Contains("proved the direct route", StringComparison.Ordinal));

    public ValueTask DisposeAsync() => _scenario.DisposeAsync();

    [Fact]
    [Trait("speed", "slow")]
    public async Task After_an_error_in_an_exchange_the_workers_go_on_over_gRPC()
    {
        // The other shard waits in that exchange until the route's deadline, which is a third of this time.
        await Serve("only", devices: 2, node: null, "--stall-minutes", "0.75");
        var trial = await Train(Direct, "exchange: error");
        Assert.Mentions(trial.Warning, "over gRPC", "an exchange");
        Assert.Equal(2, Proofs);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_proof_that_always_fails_leads_to_gRPC()
    {
        await Serve("only", devices: 3, node: null, "--stall-minutes", "0.75");

        // The order of a sum only matters with three parts.
        var reordered = await Train("workers: 3, route: direct", "proof: bits", shards: 3);
        Assert.Mentions(reordered.Warning, "over gRPC", "proof", "other bits");
        Assert.Mentions((await Train(Direct, "proof: kill")).Warning, "over gRPC", "killed");
        Assert.Mentions((await Train(Direct, "proof: stall")).Warning, "over gRPC", "proof", "15 s");
        Assert.Mentions((await Train(Direct, "proof: freeze")).Warning, "over gRPC", "answer", "15 s");
        Assert.Equal(0, Proofs);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_child_that_is_killed_in_an_exchange_keeps_the_route_and_a_frozen_one_leads_to_gRPC()
    {
        await Serve("only", devices: 2, node: null, "--stall-minutes", "0.75");
        Assert.DoesNotContain("gRPC", (await Train(Direct, "exchange: kill")).Warning, StringComparison.Ordinal);
        Assert.Equal(2 + 2, Proofs);

        Assert.Mentions((await Train(Direct, "exchange: freeze")).Warning, "over gRPC");
        Assert.Equal(2 + 2 + 2, Proofs);
    }

    /// <summary>The child finds its server among its parents.</summary>
    [Fact]
    [Trait("speed", "long")]
    [Trait("processes", "own")]
    public async Task After_a_server_freezes_in_an_exchange_the_others_prove_a_new_group()
    {
        await Serve("north", devices: 1);
        await Serve("south", devices: 1);
        await Serve("west", devices: 1);
        var trial = await Train(Direct, "exchange: freeze_server");
        Assert.DoesNotContain("gRPC", trial.Warning, StringComparison.Ordinal);
        Assert.True(File.Exists(Path.Combine(_scenario.Folder, "struck-freeze_server")));
        Assert.InRange(Proofs, 2 + 2, int.MaxValue);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Between_machines_every_server_must_allow_the_route()
    {
        var blocker = Network.FindSkipReason();
        Assert.SkipWhen(blocker is not null, blocker ?? "");
        using var network = new Network();
        await Serve("north", devices: 1, network.Node("north"), "--direct-route", "network");
        var strict = await Serve("south", devices: 1, network.Node("south"));
        Assert.Mentions((await Train(Direct)).Warning, "over gRPC", "TLS", "--direct-route network");
        Assert.Equal(0, Proofs);

        await strict.Stop();
        await Serve("west", devices: 1, network.Node("west"), "--direct-route", "network");
        Assert.DoesNotContain("gRPC", (await Train(Direct)).Warning, StringComparison.Ordinal);
        Assert.Equal(2, Proofs);
    }

    private Task<Server> Serve(string name, int devices, NetworkNode? node = null, params string[] options)
    {
        TestPython.Require("torch");
        _scenario.Environment["DIVCO_PYTHON"] = TestPython.Program;
        return _scenario.Server(name, devices, node, options: ["--allow-code", "--python-only", .. options]);
    }

    /// <summary>Trains a trial, and compares its hashes with those of a single worker.</summary>
    private async Task<Trial> Train(string resources, string arguments = "", int shards = 2)
    {
        if (!_alone.TryGetValue(shards, out var expected))
        {
            expected = Hashes.From(await Run("workers: 1", arguments: "", shards));
            _alone[shards] = expected;
        }

        var sweep = await Run(resources, arguments, shards);
        var trial = sweep.Status.Trials.Single();
        TestContext.Current.TestOutputHelper!.WriteLine($"{arguments}: {trial.Warning}");
        Assert.Equal(expected, Hashes.From(sweep));
        return trial;
    }

    private async Task<Sweep> Run(string resources, string arguments, int shards)
    {
        var sweep = await _scenario.Submit(
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: own}
            spec:
              resources: { {{resources}} }
              trial:
                module: {{Installation.Repository}}/tests/python/route_steps.py:Struck.main
                arguments: { {{arguments}} }
                batch_size: {{2 * shards}}
                shards: {data: {{shards}} }
                steps: 6
            """
        );
        return await sweep.WaitForSuccess();
    }
}
