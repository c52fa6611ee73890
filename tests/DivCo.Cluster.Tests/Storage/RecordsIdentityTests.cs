using DivCo.Cluster.Storage;
using DivCo.Cluster.Tests.Server;
using Orleans.Persistence.Redis;

namespace DivCo.Cluster.Tests.Storage;

/// <summary>Tests that a server notices if Redis doesn't have the records that belong to the results folder.</summary>
public sealed class RecordsIdentityTests
{
    [Theory]
    [InlineData("a", "old:1", true)]
    [InlineData("a", "new:1", true)] // Redis has moved
    [InlineData(null, "old:1", true)] // emptied
    [InlineData(null, "new:1", false)] // a wrong address
    [InlineData("b", "old:1", false)] // the records of another results folder
    public void Only_the_expected_Redis_counts(string? stored, string address, bool expected) =>
        Assert.Equal(expected, new RecordsIdentity("a", "old:1").Accepts(stored, address));

    [Fact]
    [Trait("speed", "slow")]
    public async Task An_emptied_Redis_is_reported_until_a_starting_silo_creates_new_records()
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        using var unseen = new TemporaryFolder();
        var settings = new RedisSettings(redis.Endpoints, null, null, null);

        // A gateway may start first, and has no access to the results folder.
        await using var gateway = new RedisRecords(settings, "divco", unseen.Path);
        Assert.Equal(
            (null, false, null),
            (await gateway.Open(isReadOnly: true), await gateway.Refresh(), gateway.Loss)
        );
        await using var running = new RedisRecords(settings, "divco", results.Path);
        Assert.Null(await running.Open(isReadOnly: false));
        await running.EnsurePresent();
        Assert.Equal((false, false, null), (await running.Refresh(), await gateway.Refresh(), gateway.Loss));

        await redis.Empty();
        await Assert.ThrowsAsync<RedisStorageException>(running.EnsurePresent);
        Assert.Mentions(running.Loss!, results.Path, redis.Endpoints);
        Assert.False(await running.Refresh());

        // A cluster with another name may use the same Redis server and results folder. The loss doesn't affect it.
        await using var other = new RedisRecords(settings, "other", results.Path);
        Assert.Null(await other.Open(isReadOnly: false));

        await using var restarted = new RedisRecords(settings, "divco", results.Path);
        Assert.Mentions((await restarted.Open(isReadOnly: false))!, redis.Endpoints, results.Path);
        await restarted.EnsurePresent();
        await Assert.ThrowsAsync<RedisStorageException>(running.EnsurePresent);
        Assert.Equal((true, true), (await running.Refresh(), await gateway.Refresh()));
        Assert.Empty(Directory.GetFileSystemEntries(unseen.Path));
    }
}
