using DivCo.Cluster.Storage;
using DivCo.Cluster.Tests.Server;
using Orleans.Persistence.Redis;

namespace DivCo.Cluster.Tests.Storage;

/// <summary>Tests that a server notices if Redis doesn't have the records that belong to the results folder.</summary>
public sealed class RecordsIdentityTests
{
    [Theory]
    [InlineData(null, null, null, nameof(RecordsFinding.New))]
    [InlineData("a", null, null, nameof(RecordsFinding.New))] // after an upgrade, or if another server has just created the records
    [InlineData("a", "a", null, nameof(RecordsFinding.Present))]
    [InlineData(null, "a", null, nameof(RecordsFinding.Lost))] // emptied
    [InlineData("b", "a", null, nameof(RecordsFinding.Lost))] // another Redis
    [InlineData("a", "a", "a", nameof(RecordsFinding.Present))]
    [InlineData("a", null, "a", nameof(RecordsFinding.Present))] // only the note in the results folder is missing
    [InlineData(null, "a", "a", nameof(RecordsFinding.Lost))]
    [InlineData("b", "a", "a", nameof(RecordsFinding.Lost))]
    [InlineData(null, "b", "a", nameof(RecordsFinding.Lost))] // being rebuilt
    [InlineData("b", "b", "a", nameof(RecordsFinding.Rebuilt))]
    public void Only_the_expected_records_count(string? stored, string? noted, string? remembered, string expected) =>
        Assert.Equal(expected, $"{RecordsIdentity.Compare(stored, noted, remembered)}");

    [Fact]
    [Trait("speed", "slow")]
    public async Task An_emptied_Redis_is_recognized_while_running_and_after_a_restart_until_its_records_are_rebuilt()
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        var settings = new RedisSettings(redis.Endpoints, null, null, null);
        await using var running = new RedisRecords(settings, "divco", results.Path);
        Assert.True(await running.TryOpen(isReadOnly: false));
        await running.EnsurePresent();
        Assert.Equal(RecordsFinding.Present, await running.Refresh());

        await redis.Empty();
        var lost = await Assert.ThrowsAsync<RedisStorageException>(running.EnsurePresent);
        Assert.Contains("doesn't have the records", lost.Message, StringComparison.Ordinal);
        Assert.Contains(redis.Endpoints, running.Loss, StringComparison.Ordinal);
        Assert.Contains(results.Path, running.Loss, StringComparison.Ordinal);

        await using var restarted = new RedisRecords(settings, "divco", results.Path);
        Assert.False(await restarted.TryOpen(isReadOnly: false));
        Assert.Equal(running.Loss, restarted.Loss);

        // A cluster with another name may use the same Redis server and results folder. The loss of the first cluster's records doesn't affect the
        // other cluster.
        await using var other = new RedisRecords(settings, "other", results.Path);
        Assert.True(await other.TryOpen(isReadOnly: false));

        await restarted.Adopt();
        Assert.True(await restarted.TryOpen(isReadOnly: false));
        Assert.Null(restarted.Loss);
        Assert.Equal(RecordsFinding.Rebuilt, await running.Refresh());
    }

    /// <summary>
    /// A gateway has no access to the results folder, so it can't distinguish a new Redis server from a server that has lost its records.
    /// </summary>
    [Fact]
    [Trait("speed", "slow")]
    public async Task A_gateway_waits_at_an_empty_Redis_until_a_silo_has_created_the_records()
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        using var unseen = new TemporaryFolder();
        var settings = new RedisSettings(redis.Endpoints, null, null, null);
        await using var gateway = new RedisRecords(settings, "divco", unseen.Path);
        Assert.False(await gateway.TryOpen(isReadOnly: true));
        Assert.Equal((null, false), (gateway.Loss, gateway.IsOpen));

        await using var silo = new RedisRecords(settings, "divco", results.Path);
        Assert.True(await silo.TryOpen(isReadOnly: false));
        Assert.True(await gateway.TryOpen(isReadOnly: true));
        Assert.True(gateway.IsOpen);
        Assert.Equal(RecordsFinding.Present, await gateway.Refresh());
        Assert.Empty(Directory.GetFileSystemEntries(unseen.Path));
    }
}
