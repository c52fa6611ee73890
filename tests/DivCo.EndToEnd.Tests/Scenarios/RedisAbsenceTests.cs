using System.Diagnostics;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Tests of training runs while Redis is down for a while. The connection to Redis uses TLS and a user from the access control list of Redis.
/// </summary>
public sealed class RedisAbsenceTests
{
    [Fact]
    [Trait("speed", "long")]
    public Task Trainings_go_on_decisions_wait_and_nothing_is_lost() =>
        Away(TimeSpan.FromSeconds(4), isSimulated: false);

    [Fact]
    [Trait("speed", "long")]
    public Task Servers_and_a_simulated_training_outlast_a_minute_too() =>
        Away(TimeSpan.FromMinutes(1), isSimulated: true);

    private static async Task Away(TimeSpan absence, bool isSimulated)
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var tls = await scenario.Secure("submitter");
        var redis = await Redis.Start(
            scenario,
            "--tls-cert-file",
            Path.Combine(tls, "api.crt"),
            "--tls-key-file",
            Path.Combine(tls, "api.key"),
            "--tls-ca-cert-file",
            Path.Combine(tls, "ca.crt"),
            "--tls-auth-clients",
            "no",
            "--user",
            "divco",
            "on",
            ">secret",
            "~*",
            "&*",
            "+@all",
            "--user",
            "default",
            "off"
        );
        string[] records =
        [
            "--redis",
            redis.Endpoints,
            "--redis-user",
            "divco",
            "--redis-password-file",
            scenario.Write("password", "secret\n"),
            "--redis-ca",
            Path.Combine(tls, "ca.crt"),
        ];
        string[] devices = isSimulated ? ["--devices", "sim:1", "--sim-step", "50ms"] : [];
        var north = await scenario.Server(
            "north",
            options: ["--tls", tls, "--tokens", scenario.TokenFile(), .. records, .. devices]
        );
        var south = await scenario.Server("south", options: ["--role", "silo", "--tls", tls, .. records, .. devices]);

        // The trial must outlast the outage on any machine, so it trains until the test stops it.
        var sweep = await scenario.Submit(Specs.Tiny(steps: 1_000_000, every: 50), "--id", "away");
        var before = (await sweep.WaitForStep(step: 10)).Status.Trials[0].Step;

        await redis.Kill();
        var gone = Stopwatch.GetTimestamp();
        var refused = await scenario.Run("submit", scenario.Write("tiny.yaml", Specs.Tiny(steps: 2)), "--id", "waits");
        Assert.NotEqual(0, refused.ExitCode);
        await Deadline.Until(
            "Redis to have been away long enough",
            () => Stopwatch.GetElapsedTime(gone) >= absence,
            absence * 2
        );
        var during = (await sweep.TryGet())!.Status.Trials[0];
        await redis.StartAgain();
        TestContext.Current.TestOutputHelper?.WriteLine(
            $"step {before} when Redis went, {during.Step} (epoch {during.Epoch}) after {Stopwatch.GetElapsedTime(gone).TotalSeconds:0} s without it; a submission meanwhile: {refused.Errors}"
        );
        Assert.True(during.Step > before, $"{during}");

        await sweep.WaitForCheckpoint(step: during.Step + 1);
        var stopped = await sweep.Stop();
        Assert.Equal(1u, stopped.Status.Trials[0].Epoch);
        if (!isSimulated)
        {
            await BaselineRun.MustEqual(stopped);
        }

        (
            await scenario.Run("submit", scenario.Write("tiny.yaml", Specs.Tiny(steps: 2)), "--id", "waits")
        ).MustSucceed();
        await scenario.Sweep("waits").WaitForSuccess();
        Assert.All((Server[])[north, south], server => Assert.False(server.Process.HasExited, $"{server.Process}"));
    }
}
