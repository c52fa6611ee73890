namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>A sweep on two manually started servers, with every process killed during training. <c>tests/run</c> names this class: it runs every day.</summary>
[Trait("processes", "own")]
public sealed class KilledAndResumedTests
{
    [Fact]
    public async Task Stopped_then_killed_then_resumed_it_ends_with_the_hash_of_the_undisturbed_run()
    {
        await using var scenario = new Scenario();
        var undisturbed = await BaselineRun.Short.Hashes();
        var north = await scenario.Server("north");
        var south = await scenario.Server("south");

        var sweep = await scenario.Submit(BaselineRun.Short.Spec, "--id", "by-hand");
        var watch = scenario.Divco("watch", "by-hand");
        await watch.WaitForLine("by-hand/0 checkpoint ", Deadline.Training);
        var stopped = await sweep.Stop();
        Assert.InRange(stopped.Status.Trials.Single().Checkpoint.Step, 10, 59);
        await watch.WaitForExit();
        await north.Kill();
        await south.Kill();

        await north.Start();
        await south.Start();
        await sweep.Resume();
        Assert.Equal(undisturbed, Hashes.From(await sweep.WaitForSuccess()));
        var stop = stopped.Status.Trials.Single().Step;
        Assert.Equal(
            Enumerable.Range(1, 60).Where(step => step % 2 == 0 || step == stop),
            new LossReports(scenario.Results, "by-hand").Steps
        );
        await north.Stop();
        await south.Stop();
    }
}
