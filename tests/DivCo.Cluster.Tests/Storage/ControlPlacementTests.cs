using DivCo.Cluster.Storage;
using DivCo.Cluster.Tests.Server;
using DivCo.Cluster.Trials;
using static DivCo.Cluster.Tests.Server.SiloCluster;

namespace DivCo.Cluster.Tests.Storage;

public sealed class ControlPlacementTests
{
    private static readonly SiloAddress[] _silos =
    [
        .. Enumerable.Range(1, 4).Select(port => SiloAddress.New(System.Net.IPAddress.Loopback, port, 1)),
    ];

    [Fact]
    public void Control_silos_come_first_and_workers_serve_if_there_are_none()
    {
        Assert.Equal(_silos[1..3], ControlPlacement.Prefer(_silos, silo => silo.Endpoint.Port is 2 or 3));
        Assert.Equal(_silos, ControlPlacement.Prefer(_silos, _ => false));
        Assert.Empty(ControlPlacement.Prefer([], _ => true));
    }

    /// <summary>Draining a GPU node must not move any grains except those of its devices.</summary>
    [Fact]
    public void Every_grain_prefers_control_silos_except_those_of_devices()
    {
        var others = typeof(WorkerGrain)
            .Assembly.GetTypes()
            .Where(type => type.IsSubclassOf(typeof(Grain)))
            .Where(type => !Attribute.IsDefined(type, typeof(ControlPlacementAttribute)));
        Assert.Equal(["DataCheckGrain", nameof(WorkerGrain)], others.Select(type => type.Name).Order());
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task Grains_live_on_workers_until_a_control_silo_is_up_and_then_move_there_with_their_state()
    {
        await using var cluster = new SiloCluster();
        await cluster.Start("worker");
        await cluster.Connect();
        var leaders = Enumerable.Range(0, 8).Select(i => cluster.Grains.GetGrain<ILeaderGrain>($"leader/{i}")).ToList();
        foreach (var leader in leaders)
        {
            Assert.Equal(1, await leader.Increment());
            Assert.Equal("worker", await leader.SiloName());
        }

        var control = await cluster.Start($"{SiloProcess.Control}-0");
        foreach (var leader in leaders)
        {
            await Eventually(leader.SiloName, silo => silo == "control-0");
            Assert.Equal(2, await leader.Increment());
        }

        await control[0].Kill();
        Assert.Equal("worker", await Eventually(leaders[0].SiloName, _ => true));
        Assert.Equal(3, await leaders[0].Increment());
    }
}
