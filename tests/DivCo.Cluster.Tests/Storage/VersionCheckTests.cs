using DivCo.Cluster.Storage;
using DivCo.Cluster.Tests.Server;

namespace DivCo.Cluster.Tests.Storage;

/// <summary>Silos of different product versions, which must never join the same cluster.</summary>
[Trait("speed", "slow")]
public sealed class VersionCheckTests
{
    [Theory]
    [InlineData(null, true, true)]
    [InlineData("1.0.0", true, true)]
    [InlineData("0.9.0", false, true)]
    [InlineData("0.9.0", true, false)]
    public void The_living_silos_determine_the_version_of_the_cluster(string? recorded, bool anyAlive, bool joins)
    {
        var refusal = VersionCheck.FindRefusal("divco", "1.0.0", recorded, anyAlive ? ["north", "south"] : []);
        Assert.Equal(joins, refusal is null);
        Assert.True(
            joins
                || refusal!.StartsWith(
                    "this server has version 1.0.0, but the cluster divco runs version 0.9.0 (north, south)",
                    StringComparison.Ordinal
                ),
            refusal
        );
    }

    [Fact]
    public Task A_silo_of_another_version_is_refused_until_the_old_one_has_gone() => MustRefuse(storage: null);

    [Fact]
    [Trait("speed", "long")]
    public async Task A_silo_of_another_version_is_refused_with_Redis_too()
    {
        using var redis = await RedisProcess.Start();
        await MustRefuse(StorageLocation.Of(redis));
    }

    private static async Task MustRefuse(StorageLocation? storage)
    {
        await using var cluster = new SiloCluster(storage);
        var old = (await cluster.Start("a"))[0];
        using (var stranger = cluster.StartOutsider(identity: null, "2.0.0"))
        {
            Assert.NotEqual(0, await stranger.WaitForExit());
            Assert.Mentions(stranger.Errors, "2.0.0", "divco", "1.0.0", "(a)");
        }

        old.Release();
        Assert.Equal(0, await old.WaitForExit());
        using var next = cluster.StartOutsider(identity: null, "2.0.0");
        Assert.Equal("ready", await next.ReadLine());
    }
}
