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
    private static readonly TimeSpan _longerThanALease = TimeSpan.FromSeconds(12);

    /// <summary>The trial needs two workers, so it can't end before restarted servers have received its state.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task Kills_before_sending_amid_the_exchange_and_after_the_commit_change_no_bit()
    {
        await using var scenario = new Scenario();
        var south = await scenario.Server("south", kill: "device=south/cpu0,update=11,phase=before_send");
        var west = await scenario.Server("west", kill: "device=west/cpu0,update=24,phase=after_first_chunk");

        // This server has rank 0, because its name comes first. Rank 0 reports the updates.
        // Here it's killed right after an update, before it can report that update.
        var north = await scenario.Server("north", kill: "device=north/cpu0,update=43,phase=after_commit");
        var sweep = await scenario.Submit(CreateSpec(workers: "[2, 3]", steps: 30));
        foreach (var server in new[] { south, west, north })
        {
            Assert.Equal(137, await server.Process.WaitForExit(Deadline.Training));
            await server.Start();
        }

        await MustBeAsUndisturbed(scenario, await sweep.WaitForSuccess());
    }

    /// <summary>A step of this task has six updates instead of two, so code that confuses steps with updates fails.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task Kills_in_the_middle_of_a_step_of_another_task_and_of_all_its_holders_change_no_bit()
    {
        const int Steps = 6;
        await using var scenario = new Scenario();
        var spec = Specs
            .Translation("unpaired", "sneakers-to-boots", Steps)
            .Replace("{workers: [1, 2] }", "{workers: 2}")
            .Replace("{data: 4}", "{data: 2}");
        var north = await scenario.Server("north", kill: "device=north/cpu0,update=32,phase=before_send");
        var south = await scenario.Server("south", kill: "device=south/cpu0,update=9,phase=after_first_chunk");
        var sweep = await scenario.Submit(spec.Replace("every: 5", "every: 3"));
        await south.Process.WaitForExit(Deadline.Training);
        await south.Start();

        // After this, no worker is left, so the restarted workers continue from a checkpoint.
        await north.Process.WaitForExit(Deadline.Training);
        await south.Kill();
        await north.Start();
        await south.Start();

        var undisturbed = new BaselineRun(spec.Replace("every: 5", $"every: {Steps}"));
        Assert.Equal(await undisturbed.Hashes(), Hashes.From(await sweep.WaitForSuccess()));
        Assert.Equal(Enumerable.Range(1, Steps), new LossReports(scenario.Results, sweep.Id).Steps);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_kill_of_the_coordinators_process_and_a_pause_longer_than_the_lease_change_no_bit()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north");
        var paused = await scenario.Server("south");
        var sweep = await scenario.Submit(CreateSpec(workers: "2"), "--id", "storm");
        var trial = await sweep.WaitForQuorum(devices: 2);

        var killed = scenario.Servers.Single(server => server.Name == scenario.FindPlacement("storm").Coordinator);
        await killed.Kill();
        await killed.Start();
        trial = await sweep.WaitForQuorum(devices: 2, after: trial);

        // The pause is longer than a lease. So when the server wakes, another one has its place, and it exits.
        paused.Pause();
        await Task.Delay(_longerThanALease, TestContext.Current.CancellationToken);
        await scenario.Server("west");
        trial = await sweep.WaitForQuorum(devices: 2, after: trial);
        paused.Resume();
        Assert.Equal(ServerExitCode.Restart, await paused.Process.WaitForExit());
        await sweep.WaitForStep(trial.Step + 10);

        await MustBeAsUndisturbed(scenario, await sweep.Stop());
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
        slow.Slow(kilobitsPerSecond: 4_000);
        await scenario.Server("south", node: slow);
        var west = await scenario.Server("west", node: network.Node("west"));
        var sweep = await scenario.Submit(CreateSpec(workers: "[1, 3]"));
        var trial = await sweep.WaitForQuorum(devices: 3);
        west.Node!.Isolate();
        await sweep.WaitForQuorum(devices: 2, after: trial);
        west.Node.Rejoin();

        // While this server was disconnected, the others removed it from the cluster. It learns of this now, and exits so that it can be restarted.
        Assert.Equal(ServerExitCode.Restart, await west.Process.WaitForExit());
        Assert.Mentions(west.Process.Errors.Text, "removed west");
        await MustBeAsUndisturbed(scenario, await sweep.Stop());
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_that_is_asked_to_end_hands_its_shards_on_first()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north");
        var south = await scenario.Server("south");
        var sweep = await scenario.Submit(CreateSpec(workers: "[1, 2]"));
        var trial = await sweep.WaitForQuorum(devices: 2);

        await south.Stop();
        await sweep.WaitForQuorum(devices: 1, after: trial);

        await MustBeAsUndisturbed(scenario, await sweep.Stop());
        Assert.DoesNotContain("are still on this silo after", south.Process.Errors.Text);

        // A worker only saves by itself if its trial hasn't dismissed it in time.
        Assert.DoesNotContain("before it left", south.Process.Errors.Text);
    }

    /// <summary>Returns a trial that reports each step. It saves only its last one, so the workers alone keep its state.</summary>
    private static string CreateSpec(string workers, int steps = Specs.Endless) =>
        Specs
            .Tiny(steps, every: steps)
            .Replace("{workers: 2}", $"{{workers: {workers}}}")
            .Replace("report_every: 2", "report_every: 1");

    /// <summary>Checks that the trial ended with the same bits as an undisturbed one, and that each step was reported once and in order.</summary>
    private static async Task MustBeAsUndisturbed(Scenario scenario, Sweep sweep)
    {
        await BaselineRun.MustEqual(sweep);
        var reports = new LossReports(scenario.Results, sweep.Id).All;
        Assert.Equal(
            Enumerable.Range(1, sweep.Status.Trials[0].Checkpoint.Step),
            reports.Select(report => report.Step)
        );
        Assert.True(reports[0].Epoch < reports[^1].Epoch, "the trial has started over");
    }
}
