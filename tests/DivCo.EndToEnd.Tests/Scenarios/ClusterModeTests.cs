using DivCo.Api.V1;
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

        var sweep = await scenario.Submit(BaselineRun.Elastic.Spec, "--id", "secure");
        await Becomes(sweep, "train on both", trial => trial is { Devices.Count: 2, Step: > 10 });
        await gate.Stop();
        await gate.Start();
        await Becomes(sweep, "be seen through the new gateway", trial => trial.Step > 20);

        await north.Kill();
        await north.Start();
        await Becomes(sweep, "train on both again", trial => trial is { Devices.Count: 2, Epoch: > 1 });

        Assert.Equal("control", scenario.FindPlacement("secure").Coordinator);
        var coordinator = control;
        await coordinator.Kill();
        await coordinator.Start();
        var before = (await sweep.TryGet())?.Status.Trials.Single().Step ?? 0;
        await Becomes(sweep, "go on after its coordinator's process", trial => trial.Step > before + 1);

        await redis.Kill();
        await redis.StartAgain();
        Assert.Equal(await BaselineRun.Elastic.Hashes(), Hashes.From(await sweep.WaitForSuccess()));
        Assert.False(control.HasApi);
    }

    private static Task<Sweep> Becomes(SweepDriver sweep, string what, Func<Trial, bool> wanted) =>
        sweep.WaitUntil(
            what,
            it => it.Status.State == State.Succeeded || (it.Status.Trials is [{ } trial] && wanted(trial)),
            TimeSpan.FromMinutes(2)
        );
}
