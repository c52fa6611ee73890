using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Platform;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of a cluster whose Redis is silent, read-only, or has gone back in time. The devices are simulated.</summary>
public sealed class BadRedisTests
{
    private static readonly string _endless = Specs.Tiny(steps: 10_000_000, workers: 1, every: 200);
    private static readonly string _short = Specs.Tiny(workers: 1);

    [Theory]
    [Trait("speed", "long")]
    [InlineData("silent")]
    [InlineData("read-only")]
    public async Task Servers_and_trainings_outlive_it_and_commands_name_Redis(string fault)
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        await scenario.Server("control", options: Configure(redis, devices: 0));
        await scenario.Server("worker", options: Configure(redis, devices: 1));
        var sweep = await scenario.Submit(_endless, "--id", "going");
        var before = (await sweep.WaitForCheckpoint(1)).Status.Trials[0];

        if (fault == "silent")
        {
            redis.Pause();
        }
        else
        {
            await redis.Demote();
        }

        foreach (
            var command in (string[][])
                [
                    ["submit", scenario.Write("short.yaml", _short)],
                    ["stop", "going"],
                ]
        )
        {
            var refused = await scenario.Run(command);
            Assert.NotEqual(0, refused.ExitCode);
            Assert.Mentions(refused.Errors, "Redis");
        }

        // These steps take 40 s or more, in which the client drops its silent connection.
        var during = (await sweep.WaitForStep(before.Step + 4000)).Status.Trials[0];
        Assert.Equal(before.Epoch, during.Epoch);

        redis.Resume();
        await redis.Promote();
        await sweep.WaitForCheckpoint(during.Step);
        await sweep.Stop();
        Assert.All(scenario.Servers, server => Assert.False(server.Process.HasExited, $"{server.Process}"));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task After_older_records_all_servers_restart_and_each_sweep_does_what_its_status_says()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        var control = await scenario.Server("control", options: Configure(redis, devices: 0));
        var worker = await scenario.Server("worker", options: Configure(redis, devices: 2));
        var known = await scenario.Submit(_endless, "--id", "known");
        await known.WaitForCheckpoint(1);

        // Redis will lose a restart and a sweep.
        redis.BackUp();
        await worker.Stop();
        await worker.Start();
        var late = await scenario.Submit(_endless, "--id", "late");
        await late.WaitForCheckpoint(1);
        var step = (await known.WaitForCheckpoint(1)).Status.Trials[0].Step;
        await redis.RestoreBackup();
        foreach (var server in scenario.Servers)
        {
            Assert.Equal(ServerExitCode.Restart, await server.Process.WaitForExit());
            Assert.Mentions(server.Process.Errors.Text, redis.Endpoints, "older");
        }

        control.Begin();
        await worker.Start();
        await control.IsReady();
        await known.WaitForCheckpoint(step + 400);
        await late.WaitForEnd(State.Stopped);

        // The cluster notices the next restart, and the stopped sweep has left its device to another one.
        await worker.Kill();
        await worker.Start();
        await (await scenario.Submit(_short)).WaitForSuccess();
        await late.Resume();
        await late.WaitForCheckpoint(step + 400);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_that_older_records_show_as_stopped_continues_without_a_request()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        var server = await scenario.Server("only", options: Configure(redis, devices: 1));
        var sweep = await scenario.Submit(_endless, "--id", "resumed");
        await sweep.WaitForCheckpoint(1);
        var step = (await sweep.Stop()).Status.Trials[0].Step;
        await server.Stop();
        redis.BackUp();
        await server.Start();
        await sweep.Resume();
        await sweep.WaitForCheckpoint(step + 200);
        await server.Stop();

        // No server sees the restore. Only read the log, because any request would activate the sweep.
        await redis.RestoreBackup();
        await server.Start();
        await Deadline.Until(
            "the sweep to train again",
            () => ReadLog().Contains("running, trains on", StringComparison.Ordinal),
            instead: ReadLog
        );
        Assert.Mentions(ReadLog(), "older records");

        string ReadLog() => server.Process.Output.Text + server.Process.Errors.Text;
    }

    private static string[] Configure(Redis redis, int devices) =>
        [
            "--redis",
            redis.Endpoints,
            "--devices",
            $"sim:{devices}",
            "--sim-step",
            "10ms",
            "--silo-port",
            $"{FreePorts.Take()}",
        ];
}
