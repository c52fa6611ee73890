using DivCo.Cluster.Storage;
using DivCo.Cluster.Tests.Server;
using DivCo.Platform;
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

    [Theory]
    [InlineData("a", "x", 7, "None")]
    [InlineData("a", "x", 9, "None")] // the answer to a later call hasn't arrived yet
    [InlineData("a", "x", 6, "RolledBack")]
    [InlineData("a", "y", 7, "RolledBack")] // another server has noticed it
    [InlineData("a", null, 7, "RolledBack")]
    [InlineData(null, null, 0, "Emptied")]
    [InlineData("b", null, 0, "Replaced")]
    public void Records_must_be_at_least_as_far_as_a_server_knows_them(
        string? id,
        string? branch,
        int count,
        string change
    ) => Assert.Equal(change, $"{new RecordsPosition("a", "x", 7).Compare(new(id, branch, count))}");

    [Fact]
    [Trait("speed", "slow")]
    public async Task An_emptied_Redis_is_reported_until_a_starting_silo_creates_new_records()
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        using var unseen = new TemporaryFolder();
        var settings = new RedisSettings(redis.Endpoints, null, null, null);

        // A gateway may start first, and has no access to the results folder.
        await using var gateway = new RedisRecords(settings, "divco", unseen.Path, silo: null);
        Assert.Equal((null, null, null), (await gateway.Open(), await gateway.Refresh(), gateway.Loss));
        await using var running = new RedisRecords(settings, "divco", results.Path, "north");
        Assert.Null(await running.Open());
        await running.EnsurePresent();
        Assert.Equal((null, null, null), (await running.Refresh(), await gateway.Refresh(), gateway.Loss));

        await redis.Empty();
        await Assert.ThrowsAsync<RedisStorageException>(running.EnsurePresent);
        Assert.Mentions(running.Loss!, results.Path, redis.Endpoints);
        Assert.Null(await running.Refresh());

        // A cluster with another name may use the same Redis server and results folder. The loss doesn't affect it.
        await using var other = new RedisRecords(settings, "other", results.Path, "north");
        Assert.Null(await other.Open());

        await using var restarted = new RedisRecords(settings, "divco", results.Path, "south");
        Assert.Mentions((await restarted.Open())!, redis.Endpoints, results.Path);
        await restarted.EnsurePresent();
        await Assert.ThrowsAsync<RedisStorageException>(running.EnsurePresent);
        Assert.NotNull(await running.Refresh());
        Assert.NotNull(await gateway.Refresh());
        Assert.Empty(Directory.GetFileSystemEntries(unseen.Path));
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task If_Redis_loses_one_write_of_one_server_all_servers_restart_once()
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        await using var writer = await Open(redis, results, "north");
        await using var idle = await Open(redis, results, "south");
        await using var gateway = await Open(redis, results, silo: null);
        var backup = redis.BackUp();
        await writer.PrepareWrite();
        await redis.Restore(backup);

        // However much the others write, that can't hide the loss.
        await Reconnect(idle);
        await idle.PrepareWrite();
        Assert.Mentions(await Reconnect(writer), redis.Endpoints, "older");
        await Assert.ThrowsAsync<RedisStorageException>(writer.PrepareWrite);

        await using var restarted = await Open(redis, results, "north");
        Assert.NotNull(await Reconnect(idle));
        Assert.NotNull(await Reconnect(gateway));
        Assert.Null(await restarted.Refresh());
    }

    [Theory]
    [Trait("speed", "slow")]
    [InlineData("REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE", "read")]
    [InlineData("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "OOM")]
    [InlineData("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0", "NOREPLICAS")]
    [InlineData("ACL SETUSER default -@scripting", "ACL SETUSER default +@all", "NOPERM")]
    public async Task A_Redis_that_refuses_writes_is_an_outage_and_no_loss(string fault, string repair, string cause)
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        await using var records = await Open(redis, results, "north");
        await redis.Execute(fault);

        var failure = await Assert.ThrowsAsync<RedisStorageException>(records.PrepareWrite);
        Assert.True(Blocker.FromException(failure)!.IsRedis);
        Assert.Equal((null, null), (await records.Refresh(), records.Loss));
        Assert.Mentions(records.Outage, cause);

        await redis.Execute(repair);
        Assert.Null(await Reconnect(records));
        await records.PrepareWrite();
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task A_changed_password_is_named_as_the_cause_of_the_outage()
    {
        using var redis = await RedisProcess.Start("--requirepass", "old");
        using var results = new TemporaryFolder();
        var settings = new RedisSettings($"{redis.Endpoints},password=old", null, null, null);
        await using var records = new RedisRecords(settings, "divco", results.Path, "north");
        await records.Open();
        await using var admin = new RedisConnection(settings);
        await admin.Call(database => database.ExecuteAsync("CONFIG", "SET", "requirepass", "new"));
        await admin.Call(database => database.ExecuteAsync("CLIENT", "KILL", "TYPE", "normal"));

        using var deadline = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(50));
        while (records.Outage?.Contains("authentication", StringComparison.Ordinal) != true)
        {
            await timer.WaitForNextTickAsync(deadline.Token);
            await records.Refresh();
        }
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task A_server_without_the_shared_folder_is_refused_and_leaves_no_note()
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        using var unmounted = new TemporaryFolder();
        await using var first = await Open(redis, results, "north");

        var refusal = await Assert.ThrowsAsync<RedisException>(() => Open(redis, unmounted, "south"));
        Assert.Mentions(refusal.Message, "--results", unmounted.Path, "mount", results.Path);
        Assert.Empty(Directory.GetFileSystemEntries(unmounted.Path));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_joins_with_the_results_folder_but_not_with_a_copy_of_it()
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        using var copy = new TemporaryFolder();
        await using var running = await Open(redis, results, "north");
        RecordsIdentity.ReadMarker(results.Path, "divco")!.WriteMarker(copy.Path, "divco");

        await using var joined = await Join(results);
        var refusal = await Assert.ThrowsAsync<RedisException>(() => Join(copy));

        Assert.Mentions(refusal.Message, copy.Path, "a copy", "north");
        Assert.Empty(Directory.GetFiles(results.Path, "join-*", SearchOption.AllDirectories));

        async Task<RedisRecords> Join(TemporaryFolder folder)
        {
            var opening = Open(redis, folder, "south");
            while (!await opening.EndsWithin(TimeSpan.FromMilliseconds(100)))
            {
                await running.Refresh();
            }

            return await opening;
        }
    }

    private static async Task<RedisRecords> Open(RedisProcess redis, TemporaryFolder results, string? silo)
    {
        var records = new RedisRecords(new(redis.Endpoints, null, null, null), "divco", results.Path, silo);
        await records.Open();
        return records;
    }

    /// <summary>Waits until a server can use Redis, and returns why it must restart.</summary>
    private static async Task<string?> Reconnect(RedisRecords records)
    {
        using var deadline = new CancellationTokenSource(TimeSpan.FromMinutes(1));
        using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(50));
        var restart = await records.Refresh();
        while (records.Outage is not null && await timer.WaitForNextTickAsync(deadline.Token))
        {
            restart = await records.Refresh();
        }

        return restart;
    }
}
