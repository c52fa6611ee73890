using DivCo.Platform;
using static DivCo.Cluster.Tests.Server.SiloCluster;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Silos in separate processes that share one records folder. Some of them are killed.</summary>
[Trait("speed", "slow")]
public sealed class SiloFailureTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_silo_that_was_paused_until_others_took_over_changes_nothing_and_asks_for_a_restart()
    {
        await using var cluster = new SiloCluster();
        var silos = await cluster.Start("a", "b");
        await cluster.Connect();
        var device = cluster.Grains.GetGrain<ICounterGrain>("counter");
        await device.Increment();
        var (paused, survivor) = await device.SiloName() == "a" ? (silos[0], "b") : (silos[1], "a");
        paused.Pause();
        await cluster.Connect();
        device = cluster.Grains.GetGrain<ICounterGrain>("counter");
        await Eventually(device.SiloName, name => name == survivor);
        Assert.Equal(2, await device.Increment());
        paused.Resume();
        Assert.Equal(ServerExitCode.Restart, await paused.WaitForExit());
        Assert.Contains(
            "the cluster removed",
            Assert.Single(paused.Errors.Split('\n'), line => line.StartsWith("divco: ", StringComparison.Ordinal)),
            StringComparison.Ordinal
        );
        Assert.Equal(2, await Eventually(device.Read, _ => true));
    }

    [Fact]
    public Task A_cluster_whose_processes_were_all_killed_starts_again_with_its_states_and_reminders() =>
        MustStartAgain(onTheSamePorts: true);

    [Fact]
    [Trait("speed", "long")]
    public Task A_killed_cluster_also_starts_again_on_other_ports() => MustStartAgain(onTheSamePorts: false);

    [Fact]
    public async Task Removed_locks_end_no_living_silo_and_let_no_namesake_in()
    {
        await using var cluster = new SiloCluster();
        var silos = await cluster.Start("a", "b");
        await cluster.Connect();
        var counter = cluster.Grains.GetGrain<ICounterGrain>("counter");
        var home = await counter.SiloName();
        var members = Path.Combine(cluster.DataFolder, "members");
        Array.ForEach(Directory.GetFiles(members), File.Delete);
        var ports = FreePorts.Take(2);
        using var namesake = cluster.Silo("a", ports[0], ports[1]);
        await cluster.Start("c");
        Assert.NotEqual(0, await namesake.WaitForExit());
        Assert.Contains("A silo named 'a' is already running here", namesake.Errors, StringComparison.Ordinal);
        Assert.Equal(3, Directory.GetFiles(members, "*.lock").Length);
        Assert.Equal(home, await counter.SiloName());
        Assert.All(silos, silo => Assert.DoesNotContain("is dead", silo.Errors, StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_second_silo_of_a_name_is_refused_until_the_first_stops_and_leaves_no_lock()
    {
        await using var cluster = new SiloCluster();
        var silos = await cluster.Start("a");
        using var second = cluster.Silo("a", FreePorts.Take(), FreePorts.Take());
        Assert.NotEqual(0, await second.WaitForExit());
        Assert.Contains("A silo named 'a' is already running here", second.Errors, StringComparison.Ordinal);

        silos[0].Release();
        Assert.Equal(0, await silos[0].WaitForExit());
        Assert.Empty(Directory.GetFiles(Path.Combine(cluster.DataFolder, "members"), "*.lock"));
        await cluster.Start("a");
    }

    private static async Task MustStartAgain(bool onTheSamePorts)
    {
        await using var cluster = new SiloCluster();
        var ports = FreePorts.Take(8);
        var silos = await cluster.Start(["a", "b"], ports[..4]);
        await cluster.Connect();
        var counter = cluster.Grains.GetGrain<ICounterGrain>("counter");
        await counter.Increment();
        await counter.Remind();
        var ticks = await Eventually(counter.Ticks, count => count >= 2);
        await Task.WhenAll(silos.Select(silo => silo.Kill()));

        await cluster.Start(["a", "b"], onTheSamePorts ? ports[..4] : ports[4..]);
        await cluster.Connect();
        counter = cluster.Grains.GetGrain<ICounterGrain>("counter");
        Assert.Equal(1, await counter.Read());
        await Eventually(counter.Ticks, count => count > ticks + 1);
    }
}
