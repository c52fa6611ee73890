using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>A cluster with each role in its own process, records in Redis, and TLS and tokens everywhere.</summary>
public sealed class ClusterModeTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_survives_the_restart_of_every_part_and_has_the_weights_of_an_undisturbed_run()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        var tls = await scenario.Secure("submitter");
        string[] silo = ["--role", "silo", "--redis", redis.Endpoints, "--tls", tls];
        var control = await scenario.Server("control", devices: 0, options: silo);
        var north = await scenario.Server("north", options: silo);
        await scenario.Server("south", options: silo);
        var gate = await scenario.Server(
            "gate",
            options: ["--role", "gateway", .. silo[2..], "--tokens", scenario.TokenFile()]
        );

        var sweep = await scenario.Submit(Specs.Tiny(Specs.Endless, every: 50), "--id", "secure");
        var trial = await sweep.WaitForQuorum(devices: 2);

        await gate.Stop();
        await gate.Start();
        await sweep.WaitForStep(trial.Step + 5);

        // The trial needs both workers. So it waits while the killed servers' names are still taken, and only south has its state.
        Assert.Equal("control", scenario.FindPlacement("secure").Coordinator);
        await north.Kill();
        await control.Kill();
        await Task.WhenAll(north.Start(), control.Start());
        await sweep.WaitForQuorum(devices: 2, after: trial);

        await redis.Kill();
        await redis.StartAgain();
        var step = (await sweep.WaitUntil("answer", _ => true)).Status.Trials[0].Step;
        await sweep.WaitForCheckpoint(step + 1);

        await BaselineRun.MustEqual(await sweep.Stop());
        Assert.False(control.HasApi);
    }
}
