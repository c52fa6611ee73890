using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Real servers train the loops of tests/python/route_steps.py on null GPUs, with PyTorch's process group for NCCL.</summary>
[Trait("speed", "long")]
public sealed class GpuRouteTests : IAsyncDisposable
{
    private readonly Scenario _scenario = new();

    /// <summary>Number of times that a worker has proved the route.</summary>
    private int Proofs =>
        _scenario
            .Servers.SelectMany(server => server.Process.Errors.Lines.Concat(server.Process.Output.Lines))
            .Count(line => line.Contains("proved the direct route", StringComparison.Ordinal));

    public ValueTask DisposeAsync() => _scenario.DisposeAsync();

    [Fact]
    public async Task A_loop_has_one_hash_and_goes_direct_once_each_shard_has_a_GPU()
    {
        SmallStep.InstallOnGpus(_scenario, gpus: 8);
        await Serve("only", "cuda:0,1,2,3,4,5,6,7");
        var trial = new TrialText(Shards: 8, "Normalized");
        var alone = await Train("workers: 1", trial);
        Assert.Equal(alone, await Train("workers: 3", trial, warned: "has 8 shards on 3 GPUs"));
        Assert.Equal(alone, await Train("workers: 8, route: grpc", trial));
        Assert.Equal(0, Proofs);

        Assert.Equal(alone, await Train("workers: 8", trial));
        Assert.Equal(8, Proofs);
    }

    [Fact]
    public async Task A_kill_in_an_exchange_and_a_connection_that_hangs_keep_the_hash()
    {
        SmallStep.InstallOnGpus(_scenario, gpus: 3);
        await Serve("only", "cuda:0,1,2", null, "--stall-minutes", "1");
        var trial = new TrialText(Shards: 3);
        var alone = await Train("workers: 1", trial);

        Assert.Equal(alone, await Train("workers: 3", trial with { Arguments = "exchange: kill" }));
        Assert.Equal(3 + 3, Proofs);

        _scenario.Write("1.unreachable", "");
        var aborted = Count("aborted");
        Assert.Equal(alone, await Train("workers: 3", trial with { Arguments = "leaves_route: true" }, fault: "proof"));
        Assert.Equal((3 + 3 + 3, aborted + 3), (Count("group"), Count("aborted")));
    }

    [Fact]
    public async Task A_peer_that_dies_while_connecting_leaves_no_thread_and_no_group_behind()
    {
        SmallStep.InstallOnGpus(_scenario, gpus: 2);
        await Serve("only", "cuda:0,1", null, "--stall-minutes", "1");
        var alone = await Train("workers: 1", new());

        _scenario.Write("1.unreachable", "");
        var training = Train("workers: 2", new(Arguments: "leaves_route: true"), fault: "killed");
        await Deadline.Until("both ranks connect", () => Count("group") == 2, Deadline.Training);
        var waiting = _scenario.GpuLog.Events.Single(one => one is { Kind: "group", Gpu: 0 });
        var peer = _scenario.GpuLog.Events.Single(one => one is { Kind: "group", Gpu: 1 });
        Assert.True(Signals.Send(peer.Process, Signal.Kill));
        Assert.Equal(alone, await training);

        // A new quorum replaces all shards, so the waiting one ends with its group.
        Assert.False(Directory.Exists($"/proc/{waiting.Process}"));
    }

    [Fact]
    public async Task A_trial_that_grows_to_a_second_machine_takes_an_allowed_route()
    {
        var blocker = Network.FindSkipReason();
        Assert.SkipWhen(blocker is not null, blocker ?? "");
        SmallStep.InstallOnGpus(_scenario, gpus: 3);
        using var network = new Network();
        await Serve("north", "cuda:0,1", network.Node("north"), "--direct-route", "network");
        var sweep = await _scenario.Submit(new TrialText(Shards: 3, Steps: 100_000).CreateSweep("workers: [2, 3]"));
        await sweep.WaitForStep(1);
        Assert.Equal(0, Proofs);

        await Serve("south", "cuda:2", network.Node("south"), "--direct-route", "network");
        await Deadline.Until("the proofs on both machines", () => Proofs == 3, Deadline.Training);
    }

    private int Count(string kind) => _scenario.GpuLog.Events.Count(one => one.Kind == kind);

    private Task<Server> Serve(string name, string devices, NetworkNode? node = null, params string[] options) =>
        _scenario.Server(
            name,
            node: node,
            options: ["--allow-code", "--python-only", "--devices", devices, .. options]
        );

    /// <param name="fault">A word of the reason for which the trial must leave the direct route. Null if it must not.</param>
    private async Task<Hashes> Train(string resources, TrialText trial, string? fault = null, string warned = "")
    {
        var submitted = await _scenario.Submit(trial.CreateSweep(resources));
        var sweep = await submitted.WaitForSuccess();
        var warning = sweep.Status.Trials.Single().Warning;
        TestContext.Current.TestOutputHelper!.WriteLine($"{resources}: {Hashes.From(sweep)} {warning}");
        Assert.Contains(warned, warning, StringComparison.Ordinal);
        if (fault is null)
        {
            Assert.DoesNotContain("gRPC", warning, StringComparison.Ordinal);
        }
        else
        {
            Assert.Mentions(warning, "over gRPC", fault);
        }

        Assert.Empty(_scenario.GpuLog.Problems);
        return Hashes.From(sweep);
    }

    private sealed record TrialText(int Shards = 2, string Trainer = "Struck", string Arguments = "", int Steps = 4)
    {
        public string CreateSweep(string resources) =>
            $$"""
                apiVersion: divco/v1
                kind: Sweep
                metadata: {name: own}
                spec:
                  goal: recent_loss
                  resources: { {{resources}} }
                  trial:
                    module: {{Installation.Repository}}/tests/python/route_steps.py:{{Trainer}}.main
                    arguments: { {{Arguments}} }
                    batch_size: {{2 * Shards}}
                    shards: {data: {{Shards}} }
                    steps: {{Steps}}
                """;
    }
}
