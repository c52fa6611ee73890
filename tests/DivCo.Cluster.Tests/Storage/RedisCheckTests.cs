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
    public async Task A_Redis_that_does_not_answer_or_refuses_the_user_is_named_with_the_reason()
    {
        var nowhere = $"127.0.0.1:{FreePorts.Take()}";
        var unreachable = await Assert.ThrowsAsync<RedisException>(() =>
            RedisCheck.Wait(new RedisSettings(nowhere, null, null, null), TimeSpan.Zero, Assert.Fail, Cancellation)
        );
        Assert.Contains(nowhere, unreachable.Message, StringComparison.Ordinal);

        using var redis = await RedisProcess.Start("--requirepass", "correct");
        await Assert.ThrowsAsync<RedisException>(() =>
            RedisCheck.Run(new RedisSettings(redis.Endpoints, null, null, null), Cancellation)
        );
    }

    [Fact]
    public async Task TLS_and_a_user_of_an_access_control_list_are_enough()
    {
        using var certificates = new TestCertificates();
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
        await Assert.ThrowsAsync<RedisException>(() =>
            RedisCheck.Run(
                new RedisSettings(redis.Endpoints, "divco", password, Path.Combine(foreign.Path, "ca.crt")),
                Cancellation
            )
        );
    }
}
