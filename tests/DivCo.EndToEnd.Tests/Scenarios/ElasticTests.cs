using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Platform;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Tests that a trial continues while its servers are killed, paused, disconnected and
/// restarted. The trial must lose no step, and end with the same bits as an undisturbed one.
/// </summary>
public sealed class ElasticTests
{
    /// <summary>Random seed for the updates at which processes are killed.</summary>
    private const int Seed = 20261123;

    private const int Steps = 400;

    private static readonly TimeSpan _longerThanALease = TimeSpan.FromSeconds(12);

    [Fact]
    [Trait("speed", "long")]
    public async Task Kills_before_sending_amid_the_exchange_and_after_the_commit_change_no_bit()
    {
        await using var scenario = new Scenario();
        var draw = new Random(Seed);
        var south = await scenario.Server(
            "south",
            kill: $"device=south/cpu0,update={draw.Next(40, 120)},phase=before_send"
        );
        var west = await scenario.Server(
            "west",
            kill: $"device=west/cpu0,update={draw.Next(200, 300)},phase=after_first_chunk"
        );

        // This server has rank 0, because its name comes first. Rank 0 reports the updates.
        // Here it's killed right after an update, before it can report that update.
        var north = await scenario.Server(
            "north",
            kill: $"device=north/cpu0,update={draw.Next(500, 600)},phase=after_commit"
        );
        var sweep = await scenario.Submit(BaselineRun.Elastic.Spec, "--id", "scripted");
        foreach (var server in new[] { south, west, north })
        {
            Assert.Equal(137, await server.Process.WaitForExit(Deadline.Training));
            await server.Start();
        }

        await MustBeAsUndisturbed(scenario, await sweep.WaitForSuccess());
    }

    /// <summary>A step has one update in the first task and six in the second, so code that confuses steps with updates fails.</summary>
    [Theory]
    [InlineData("paired", "edges-to-fashion", 24, 9, 19)]
    [InlineData("unpaired", "sneakers-to-boots", 16, 27, 74)]
    [Trait("speed", "long")]
    public async Task Kills_in_the_middle_of_a_step_of_another_task_and_of_all_its_holders_change_no_bit(
        string task,
        string dataset,
        int steps,
        int first,
        int second
    )
    {
        await using var scenario = new Scenario();
        var spec = Specs.Translation(task, dataset, steps);
        var north = await scenario.Server("north", kill: $"device=north/cpu0,update={second},phase=before_send");
        var south = await scenario.Server("south", kill: $"device=south/cpu0,update={first},phase=after_first_chunk");
        var sweep = await scenario.Submit(spec, "--id", task);
        await south.Process.WaitForExit(Deadline.Training);
        await south.Start($"device=south/cpu0,update={second},phase=after_commit");

        // No worker is left now, so the restarted workers continue from a checkpoint.
        await north.Process.WaitForExit(Deadline.Training);
        await south.Process.WaitForExit(Deadline.Training);
        await north.Start();
        await south.Start();
        Assert.Equal(await new BaselineRun(spec).Hashes(), Hashes.From(await sweep.WaitForSuccess()));
        Assert.Equal(Enumerable.Range(1, steps), new LossReports(scenario.Results, sweep.Id).Steps);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_kill_of_the_coordinators_process_and_a_pause_longer_than_the_lease_change_no_bit()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north");
        await scenario.Server("south");
        var sweep = await scenario.Submit(BaselineRun.Elastic.Spec, "--id", "storm");
        await Becomes(sweep, "train on both", trial => trial is { Devices.Count: 2, Step: > 10 });
        var killed = scenario.Servers.Single(server => server.Name == scenario.FindPlacement("storm").Coordinator);
        await killed.Kill();
        await killed.Start();
        await Becomes(sweep, "train on both again", trial => trial is { Devices.Count: 2, Epoch: > 2 });

        // The pause is longer than a lease. So when the server wakes, it has lost its lease and exits.
        var before = (await sweep.TryGet())!.Status.Trials.Single();
        var paused = scenario.Servers[1];
        paused.Pause();
        await Becomes(sweep, "go on without the paused one", trial =>
            trial.Epoch > before.Epoch && trial.Step > before.Step + 1
        );
        await Task.Delay(_longerThanALease, TestContext.Current.CancellationToken);
        paused.Resume();
        Assert.Equal(ServerExitCode.Restart, await paused.Process.WaitForExit());
        await paused.Start();
        await MustBeAsUndisturbed(scenario, await sweep.WaitForSuccess());
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_partition_between_network_namespaces_and_a_slow_link_change_no_bit()
    {
        Assert.SkipWhen(Network.FindSkipReason() is not null, Network.FindSkipReason() ?? "");
        using var network = new Network();
        await using var scenario = new Scenario();
        await scenario.Server("north", node: network.Node("north"));
        var slow = network.Node("south");
        slow.Slow(kilobitsPerSecond: 100_000);
        await scenario.Server("south", node: slow);
        var west = await scenario.Server("west", node: network.Node("west"));
        var sweep = await scenario.Submit(BaselineRun.Elastic.Spec, "--id", "partition");
        await Becomes(sweep, "train on all", trial => trial is { Devices.Count: 3, Step: > 10 });
        west.Node!.Isolate();
        var before = (await sweep.TryGet())!.Status.Trials.Single();
        await Becomes(sweep, "go on without the isolated one", trial =>
            trial.Epoch > before.Epoch && trial.Step > before.Step + 1
        );
        west.Node.Rejoin();

        // While this server was disconnected, the others removed it from the cluster. It learns of this now, and exits so that it can be restarted.
        Assert.Equal(ServerExitCode.Restart, await west.Process.WaitForExit());
        Assert.Mentions(west.Process.Errors.Text, "removed west");
        await west.Start();
        await MustBeAsUndisturbed(scenario, await sweep.WaitForSuccess());
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_that_is_asked_to_end_hands_its_shards_on_first()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north");
        var south = await scenario.Server("south");
        var sweep = await scenario.Submit(BaselineRun.Elastic.Spec, "--id", "drain");
        await sweep.WaitForStep(step: 10);
        await south.Stop();
        await MustBeAsUndisturbed(scenario, await sweep.WaitForSuccess());
        Assert.DoesNotContain("are still on this silo after", south.Process.Errors.Text);
    }

    /// <summary>Checks that the trial ended with the same bits as an undisturbed one, and that each step was reported once and in order.</summary>
    private static async Task MustBeAsUndisturbed(Scenario scenario, Sweep sweep)
    {
        Assert.Equal(await BaselineRun.Elastic.Hashes(), Hashes.From(sweep));
        Assert.Equal(Enumerable.Range(1, Steps), new LossReports(scenario.Results, sweep.Id).Steps);
    }

    /// <summary>
    /// Waits until the trial has the wanted state. Also returns if the sweep has succeeded,
    /// because a fast machine may finish the sweep before the trial is seen in that state.
    /// </summary>
    private static Task<Sweep> Becomes(SweepDriver sweep, string what, Func<Trial, bool> wanted) =>
        sweep.WaitUntil(
            what,
            it => it.Status.State == State.Succeeded || (it.Status.Trials is [{ } trial] && wanted(trial)),
            TimeSpan.FromMinutes(2)
        );
}
