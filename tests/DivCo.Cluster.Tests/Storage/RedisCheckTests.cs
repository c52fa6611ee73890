using DivCo.Cluster.Server;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Tests.Server;

namespace DivCo.Cluster.Tests.Storage;

/// <summary>Checks that a server makes before it relies on Redis.</summary>
[Trait("speed", "slow")]
public sealed class RedisCheckTests
{
    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_durable_Redis_causes_no_warnings()
    {
        using var redis = await RedisProcess.Start();
        Assert.Empty(await RedisCheck.Run(new RedisSettings(redis.Endpoints, null, null, null), Cancellation));
    }

    [Fact]
    public async Task A_Redis_without_an_append_only_file_causes_a_warning()
    {
        using var redis = await RedisProcess.Start("--appendonly", "no");
        var warning = Assert.Single(
            await RedisCheck.Run(new RedisSettings(redis.Endpoints, null, null, null), Cancellation)
        );
        Assert.Contains("appendonly yes", warning, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_Redis_is_refused_only_if_it_may_evict_keys_without_an_expiry()
    {
        using var redis = await RedisProcess.Start("--maxmemory", "64mb", "--maxmemory-policy", "volatile-lru");
        var settings = new RedisSettings(redis.Endpoints, null, null, null);
        Assert.Empty(await RedisCheck.Run(settings, Cancellation));

        await redis.Execute("CONFIG SET maxmemory-policy allkeys-lru");
        var refusal = await Assert.ThrowsAsync<RedisException>(() => RedisCheck.Run(settings, Cancellation));
        Assert.Mentions(refusal.Message, "allkeys-lru", "maxmemory-policy noeviction");
        Assert.False(refusal.IsTemporary);
    }

    [Fact]
    public async Task A_user_without_the_right_to_INFO_only_gets_a_warning()
    {
        using var redis = await RedisProcess.Start();
        await redis.Execute("ACL SETUSER app on >secret ~* &* +@all -@dangerous");
        using var results = new TemporaryFolder();
        var settings = new RedisSettings($"{redis.Endpoints},password=secret", "app", null, null);
        await using var records = new RedisRecords(settings, "divco", results.Path, "north");

        Assert.Mentions(Assert.Single(await records.CheckServer(Cancellation)), "INFO", "noeviction");
        Assert.Null(await records.Open());
    }

    [Fact]
    public async Task A_Redis_that_does_not_answer_or_refuses_the_user_is_named_with_the_reason()
    {
        var nowhere = $"127.0.0.1:{FreePorts.Take()}";
        var unreachable = await Assert.ThrowsAsync<RedisException>(() =>
            RedisCheck.Wait(
                () => RedisCheck.Run(new RedisSettings(nowhere, null, null, null), Cancellation),
                TimeSpan.Zero,
                Assert.Fail,
                Cancellation
            )
        );
        Assert.Contains(nowhere, unreachable.Message, StringComparison.Ordinal);

        using var redis = await RedisProcess.Start("--requirepass", "correct");
        await Assert.ThrowsAsync<RedisException>(() =>
            RedisCheck.Run(new RedisSettings(redis.Endpoints, null, null, null), Cancellation)
        );
    }

    [Theory]
    [InlineData("CLIENT PAUSE 100000 WRITE", "CLIENT UNPAUSE")]
    [InlineData("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0")]
    public async Task A_starting_server_waits_until_Redis_accepts_writes(string fault, string repair)
    {
        using var redis = await RedisProcess.Start();
        using var results = new TemporaryFolder();
        await using var records = new RedisRecords(
            new(redis.Endpoints, null, null, null),
            "divco",
            results.Path,
            "north"
        );
        await redis.Execute(fault);

        var waited = new TaskCompletionSource<string>(TaskCreationOptions.RunContinuationsAsynchronously);
        var waiting = RedisCheck.Wait(
            () => records.CheckServer(Cancellation),
            TimeSpan.FromMinutes(1),
            reason => waited.TrySetResult(reason),
            Cancellation
        );
        Assert.Same(waited.Task, await Task.WhenAny(waited.Task, waiting));
        Assert.Mentions(await waited.Task, "write", redis.Endpoints);

        await redis.Execute(repair);
        await waiting;
        Assert.Null(await records.Open());
    }

    [Fact]
    public async Task A_silo_does_not_mistake_its_own_name_lease_for_that_of_another()
    {
        using var redis = await RedisProcess.Start();
        await using var connection = new RedisConnection(new(redis.Endpoints, null, null, null));
        Assert.Null(await RedisNameLease.Take(connection, "name", "first"));
        Assert.Null(await RedisNameLease.Take(connection, "name", "first"));
        Assert.Equal("first", await RedisNameLease.Take(connection, "name", "second"));
        Assert.NotNull(await connection.Call(database => database.KeyTimeToLiveAsync("name")));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task TLS_and_a_user_of_an_access_control_list_are_enough(bool hasIntermediate)
    {
        using var certificates = new TestCertificates(hasIntermediate);
        using var strangers = new TestCertificates();
        using var folder = new TemporaryFolder();
        using var foreign = new TemporaryFolder();
        certificates.Write(folder);
        strangers.Write(foreign);
        var password = Path.Combine(folder.Path, "password");
        await File.WriteAllTextAsync(password, "secret\n", Cancellation);
        using var redis = await RedisProcess.Start(
            "--tls-port",
            "{port}",
            "--tls-cert-file",
            Path.Combine(folder.Path, "api.crt"),
            "--tls-key-file",
            Path.Combine(folder.Path, "api.key"),
            "--tls-ca-cert-file",
            Path.Combine(folder.Path, "ca.crt"),
            "--tls-auth-clients",
            "no",
            "--user",
            "divco",
            "on",
            ">secret",
            "~*",
            "&*",
            "+@all",
            "--user",
            "default",
            "off"
        );

        var settings = new RedisSettings(redis.Endpoints, "divco", password, Path.Combine(folder.Path, "ca.crt"));
        Assert.Empty(await RedisCheck.Run(settings, Cancellation));
        Assert.Equal(
            [("redis", 1), ("redis_authority", 30)],
            new CertificatesInUse(null, settings, TimeProvider.System)
                .List()
                .Select(it => (it.Name, (int)Math.Round((it.Until - TimeProvider.System.GetUtcNow()).TotalDays)))
        );
        var foreignRoot = await Assert.ThrowsAsync<RedisException>(() =>
            RedisCheck.Run(
                new RedisSettings(redis.Endpoints, "divco", password, Path.Combine(foreign.Path, "ca.crt")),
                Cancellation
            )
        );
        Assert.Mentions(foreignRoot.Message, "--redis-ca", foreign.Path, "rejected", "root authority");
    }
}
