using System.Net;
using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>An operator's cordon on real servers. The trial is too long to end by itself, so no test depends on the machine's speed.</summary>
public sealed class CordonTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_trial_leaves_with_all_its_steps_and_the_cordon_survives_restarts()
    {
        const int Steps = 1_000_000;
        await using var scenario = new Scenario();
        var north = await scenario.Server("north");
        var sweep = await scenario.Submit(Specs.Tiny(Steps, workers: 1, every: Steps));
        await sweep.WaitForStep(5);

        Assert.Mentions((await scenario.Run("cordon", "nroth")).Errors, "nroth", "north");
        Assert.Mentions((await scenario.Run("cordon", "north", "--reason", "new fans")).Output, "north", "new fans");
        var paused = await sweep.WaitUntil("wait", now =>
            now.Status.Trials is [{ State: State.Queued, Checkpoint: not null }]
        );
        var saved = paused.Status.Trials[0].Checkpoint.Step;
        Assert.InRange(paused.Status.Trials[0].Step, 5, saved);

        await north.Stop();
        await north.Start();
        Assert.Mentions((await scenario.Run("devices")).Output, "north/cpu0", "cordoned", "--lift north", "new fans");
        using var http = new HttpClient();
        using var ready = await http.GetAsync(
            new Uri(north.Admin, "health/ready"),
            TestContext.Current.CancellationToken
        );
        Assert.Equal(HttpStatusCode.OK, ready.StatusCode);
        Assert.Mentions(
            await ready.Content.ReadAsStringAsync(TestContext.Current.CancellationToken),
            "Degraded",
            "north"
        );

        (await scenario.Run("cordon", "--lift", "north")).MustSucceed();
        await sweep.WaitForStep(saved + 5);
        var moved = await sweep.Stop();
        var alone = await scenario.Submit(Specs.Tiny(moved.Status.Trials[0].Checkpoint.Step, workers: 1, every: Steps));
        Assert.Equal(Hashes.From(await alone.WaitForSuccess()), Hashes.From(moved));
    }
}
