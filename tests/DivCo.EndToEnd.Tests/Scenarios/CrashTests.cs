using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Crashes of the only server, which also end the grains of its trials and the device pool.</summary>
[Trait("speed", "long")]
public sealed class CrashTests
{
    [Fact]
    public async Task A_trial_that_keeps_crashing_its_server_fails_and_its_neighbour_goes_on()
    {
        const string AtStep6 = "device=only/,update=11,phase=after_commit";
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", devices: 2);

        // The orderly stop leaves the neighbour with a checkpoint beyond the deadly update.
        var neighbour = await scenario.Submit(Specs.Tiny(steps: 100_000, workers: 1, every: 200), "--id", "neighbour");
        await neighbour.WaitForStep(8);
        await server.Stop();
        await server.Start(AtStep6);
        var culprit = await scenario.Submit(Specs.Tiny(workers: 1, every: 12), "--id", "culprit");
        var crashes = 0;
        while (await EndsOrFails() is null)
        {
            Assert.InRange(++crashes, 1, 3);
            await server.Start(AtStep6);
        }

        await culprit.WaitForEnd(State.Failed);
        Assert.Equal(3, crashes);
        var step = (await neighbour.WaitUntil("answer", _ => true)).Status.Trials.Single().Step;
        await neighbour.WaitForStep(step + 4);

        await server.Stop();
        await server.Start();
        await culprit.Resume();
        await culprit.WaitForSuccess();

        async Task<Sweep?> EndsOrFails()
        {
            Sweep? ended = null;
            await Deadline.Until(
                "a crash or the end of the sweep",
                async () =>
                {
                    ended = await culprit.TryGet() is { Status.State: State.Failed or State.Succeeded } sweep
                        ? sweep
                        : null;
                    return ended is not null || server.Process.HasExited ? "over" : null;
                },
                Deadline.Training
            );
            return ended;
        }
    }

    [Fact]
    public async Task After_an_outage_the_trials_that_were_training_keep_their_devices()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", options: ["--devices", "sim:4", "--sim-step", "20ms"]);
        var spec = Specs.Tiny(steps: 100_000, workers: 1, every: 100);
        for (var old = 0; old < 4; old++)
        {
            await (await scenario.Submit(spec, "--id", $"old{old}")).WaitForStep(2);
        }

        var waiting = await scenario.Submit(spec, "--id", "new");
        await server.Kill();
        await server.Start();

        // Only ask for the waiting sweep, because a call would wake the others.
        await waiting.WaitUntil("wait", sweep => sweep.Status.Trials is [{ Waiting.Length: > 0 }]);
        await Deadline.Until("four trials to train", () =>
            server.Process.Errors.Lines.Count(line => line.Contains("running, trains on")) >= 4
        );
        var devices = await new ClusterService.ClusterServiceClient(server.Calls).ListDevicesAsync(
            new(),
            cancellationToken: TestContext.Current.CancellationToken
        );
        Assert.Equal(["old0/0", "old1/0", "old2/0", "old3/0"], devices.Devices.Select(one => one.TrialId).Order());
    }
}
