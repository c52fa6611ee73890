using System.Diagnostics;
using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;
using Grpc.Core;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// A test that draws faults at random for a <see cref="FaultyCluster"/>. Each round has every kind of fault once.
/// DIVCO_TEST_FAULT_ROUNDS sets the number of rounds, and DIVCO_TEST_FAULT_SEED draws others.
/// </summary>
public sealed class RandomFaultTests(ITestOutputHelper output)
{
    private const int CheckpointEvery = 10;

    private const string Loop = """
        import time

        import divco, torch
        from torch import nn
        from torch.utils.data import DataLoader

        def main(pause=0.0):
            examples = [(x, x.sin()) for x in torch.linspace(-3, 3, 1536).view(-1, 4)]
            loader = DataLoader(examples, batch_size=16, shuffle=True)
            model = nn.Sequential(nn.Linear(4, 8), nn.Dropout(0.1), nn.Linear(8, 4))
            optimizer = torch.optim.Adam(model.parameters(), 0.01)

            def train_step(batch):
                x, y = batch
                loss = nn.functional.mse_loss(model(x), y)
                loss.backward()
                optimizer.step()
                optimizer.zero_grad()
                time.sleep(pause)
                return loss

            return divco.Loop(train_step, loader)
        """;

    private static readonly TimeSpan _period = TimeSpan.FromMilliseconds(500);

    private FaultyCluster _cluster = null!;
    private SweepDriver _sweep = null!;

    /// <summary>The last answer of the API.</summary>
    private Trial _trial = new();

    [Fact]
    [Trait("speed", "long")]
    public async Task A_loop_ends_with_its_undisturbed_hashes()
    {
        TestPython.Require("torch");
        Redis.SkipIfMissing();
        Assert.SkipWhen(Network.FindSkipReason() is not null, $"{Network.FindSkipReason()}");
        using var network = new Network();
        await using var scenario = new Scenario();
        scenario.Write("train.py", Loop);
        scenario.Environment["DIVCO_PYTHON"] = TestPython.Program;
        _cluster = await FaultyCluster.Start(scenario, network);
        _sweep = await scenario.Submit(CreateSpec(Specs.Endless, isDisturbed: true));
        await WaitForRecovery();
        _cluster.BackUpRedis();

        var chance = new Random(1 + (100 * ReadNumber("DIVCO_TEST_FAULT_SEED") ?? 0));
        var survived = 0;
        for (var round = 0; round < (ReadNumber("DIVCO_TEST_FAULT_ROUNDS") ?? 1); round++)
        {
            var faults = Enum.GetValues<ClusterFault>();
            chance.Shuffle(faults);
            foreach (var fault in faults)
            {
                Server[] servers = [.. scenario.Servers];
                chance.Shuffle(servers);
                await Disturb(fault, servers[0], servers[1], TimeSpan.FromSeconds(chance.Next(5, 36)));
                survived++;
            }
        }

        var stopped = await _sweep.Stop();
        var steps = stopped.Status.Trials[0].Checkpoint.Step;
        var undisturbed = await (await scenario.Submit(CreateSpec(steps, isDisturbed: false))).WaitForSuccess();
        Assert.Equal(Hashes.From(undisturbed), Hashes.From(stopped));
        Assert.False(stopped.Status.Trials[0].Inexact);
        output.WriteLine(
            $"survived {survived} faults with {_cluster.Restarts} restarts and {stopped.Status.Trials[0].Epoch} quorums; {Hashes.From(stopped)} at step {steps}"
        );
    }

    /// <summary>The disturbed loop sleeps in each step, because the undisturbed one must repeat all steps of several minutes.</summary>
    private static string CreateSpec(int steps, bool isDisturbed) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: loop}
            spec:
              seed: 42
              resources: {workers: {{(isDisturbed ? "[2, 3]" : "1")}} }
              trial:
                module: train.py:main
                arguments: {pause: {{(isDisturbed ? "0.3" : "0.0")}} }
                shards: {data: 3}
                steps: {{steps}}
                report_every: 2
                checkpoint: {every: {{(isDisturbed ? CheckpointEvery : steps)}} }
            """;

    private static int? ReadNumber(string variable) =>
        int.TryParse(Environment.GetEnvironmentVariable(variable), out var number) ? number : null;

    /// <summary>Returns true if a status is that of a healthy trial, and nothing else.</summary>
    private static bool ClaimsToTrain(Trial trial) =>
        trial.Waiting == ""
        && trial.Reason.StartsWith("trains on", StringComparison.Ordinal)
        && !trial.Reason.Contains(';');

    private async Task Disturb(ClusterFault fault, Server victim, Server other, TimeSpan length)
    {
        output.WriteLine(
            $"{fault} of {victim.Name} and {other.Name} for {length.TotalSeconds} s, at step {_trial.Step}"
        );
        await _cluster.Cause(fault, victim, other);
        var began = Stopwatch.GetTimestamp();
        await WaitUntil("the fault to have lasted long enough", () => Stopwatch.GetElapsedTime(began) >= length);

        var step = _trial.Step;
        await WaitUntil("the trial to advance, or to say why it doesn't", () =>
            _trial.Step > step || !ClaimsToTrain(_trial)
        );
        output.WriteLine(
            $"  after {Stopwatch.GetElapsedTime(began).TotalSeconds:0} s, at step {_trial.Step}: {_trial.Reason}"
        );

        await _cluster.Repair(victim);
        await WaitForRecovery();
        output.WriteLine(
            $"  recovered after {Stopwatch.GetElapsedTime(began).TotalSeconds:0} s, with {_cluster.Restarts} restarts so far"
        );
        if (fault == ClusterFault.OlderRedis)
        {
            _cluster.BackUpRedis();
        }
    }

    /// <summary>Waits until all three servers train the trial, and it has recorded a new checkpoint.</summary>
    private Task<Trial> WaitForRecovery()
    {
        var step = _trial.Step + CheckpointEvery;
        return WaitUntil("the cluster to recover", () =>
            _cluster.AreAllUp && ClaimsToTrain(_trial) && _trial.Devices.Count == 3 && _trial.Checkpoint?.Step > step
        );
    }

    private Task<Trial> WaitUntil(string what, Func<bool> happened) =>
        Deadline.Until(
            what,
            async () =>
            {
                await _cluster.Supervise();
                await ReadTrial();
                return happened() ? _trial : null;
            },
            instead: () => $"The trial was: {_trial}",
            period: _period
        );

    private async Task ReadTrial()
    {
        try
        {
            if (await _sweep.TryGet() is { Status.Trials: [var trial] })
            {
                _trial = trial;
                Assert.True(trial.State is State.Running or State.Queued, $"{trial}");
            }
        }
        catch (RpcException refusal) when (refusal.StatusCode == StatusCode.FailedPrecondition)
        {
            _trial.Reason = refusal.Status.Detail; // users see this instead of the status
        }
    }
}
