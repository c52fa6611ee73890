using System.Diagnostics;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>Startup check that Redis is reachable, new enough, and configured to persist its data.</summary>
internal static class RedisCheck
{
    /// <summary>
    /// The oldest supported Redis version. Older versions have no access control lists, and lack functions that Orleans' Lua scripts use.
    /// </summary>
    private static readonly Version _oldest = new(6, 0);

    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(10);

    private static readonly TimeSpan _pause = TimeSpan.FromSeconds(2);

    /// <summary>Retries a check while Redis doesn't answer or refuses writes, because a cluster may start all its processes at once.</summary>
    /// <param name="onWait">Gets the reason before each retry.</param>
    /// <exception cref="RedisException">Redis rejects this user, is too old, or hasn't answered within the limit.</exception>
    public static async Task<IReadOnlyList<string>> Wait(
        Func<Task<IReadOnlyList<string>>> check,
        TimeSpan limit,
        Action<string> onWait,
        CancellationToken cancellation
    )
    {
        var started = Stopwatch.GetTimestamp();
        while (true)
        {
            try
            {
                return await check();
            }
            catch (RedisException e) when (e.IsTemporary && Stopwatch.GetElapsedTime(started) < limit)
            {
                onWait($"{e.Message}; retrying for {(limit - Stopwatch.GetElapsedTime(started)).TotalSeconds:0} s");
                await Task.Delay(_pause, cancellation);
            }
        }
    }

    /// <summary>Connects to the server once and checks its version and settings.</summary>
    /// <returns>Warnings for the operator about persistence settings or errors that may make Redis lose data.</returns>
    /// <exception cref="RedisException">The server is unreachable, rejects this user, is too old, or may evict records.</exception>
    public static async Task<IReadOnlyList<string>> Run(RedisSettings settings, CancellationToken cancellation)
    {
        var options = settings.ToConfiguration();
        options.AbortOnConnectFail = true;
        options.AllowAdmin = true;
        try
        {
            await using var redis = await ConnectionMultiplexer.ConnectAsync(options).WaitAsync(_timeout, cancellation);
            var server = redis.GetServers().FirstOrDefault(one => one.IsConnected && !one.IsReplica)
                ?? throw new RedisException(
                    $"--redis: no Redis primary responds at {Describe(options)}; start Redis, or correct the address",
                    isTemporary: true
                );
            if (await ReadInfo(server).WaitAsync(_timeout, cancellation) is not { } facts)
            {
                return
                [
                    "Redis doesn't let this user run INFO, so divco can't check its settings or report its memory; "
                        + "allow +info, or make sure that it has 'appendonly yes' and 'maxmemory-policy noeviction'",
                ];
            }

            return FindRefusal(facts) is { } refusal
                ? throw new RedisException($"--redis: {Describe(options)} {refusal}")
                : FindWarnings(facts);
        }
        catch (RedisConnectionException e) when (settings.CertificateFault is { } fault)
        {
            throw new RedisException(
                $"--redis-ca {settings.AuthorityFile}: the certificate of {Describe(options)} is rejected ({fault}); "
                    + "this file needs the root authority, and the certificate needs this host name and its intermediate authorities",
                e
            );
        }
        catch (Exception e) when (e is not RedisException && !cancellation.IsCancellationRequested)
        {
            var message = e.Message.Split(" To allow this multiplexer")[0];
            var isRejected = IsRejection(e);
            throw new RedisException(
                isRejected
                    ? $"--redis: {Describe(options)} rejected this user: {message}; check --redis-user and --redis-password-file"
                    : $"--redis: cannot connect to {Describe(options)}: {message}; start Redis or correct the address; if Redis uses TLS, set --redis-ca",
                e,
                isTemporary: !isRejected
            );
        }
    }

    /// <summary>Returns true if a new connection has failed because of its user or its password.</summary>
    public static bool IsRejection(Exception e) =>
        e.Message.Contains("WRONGPASS", StringComparison.Ordinal)
        || e.Message.Contains("NOAUTH", StringComparison.Ordinal);

    /// <summary>Returns Redis' response to INFO. Null if it refuses that command, which belongs to the category @dangerous.</summary>
    private static async Task<Dictionary<string, string>?> ReadInfo(IServer server)
    {
        try
        {
            var sections = await server.InfoAsync();
            return sections.SelectMany(section => section).DistinctBy(fact => fact.Key).ToDictionary();
        }
        catch (RedisServerException e) when (!IsRejection(e))
        {
            return null;
        }
    }

    /// <summary>Returns why this Redis can't hold the records. Null if it can, or if its response doesn't say.</summary>
    private static string? FindRefusal(Dictionary<string, string> facts)
    {
        if (Version.TryParse(facts.GetValueOrDefault("redis_version"), out var version) && version < _oldest)
        {
            return $"runs Redis {version}; version {_oldest} or newer is required";
        }

        // The other policies only evict keys with an expiry, and records have none.
        var policy = facts.GetValueOrDefault("maxmemory_policy", "");
        return policy.StartsWith("allkeys-", StringComparison.Ordinal) && facts.GetValueOrDefault("maxmemory") != "0"
            ? $"has maxmemory-policy {policy}, so it would evict the records of sweeps when it's full; set 'maxmemory-policy noeviction'"
            : null;
    }

    /// <summary>Returns warnings about persistence settings or errors that may make Redis lose data.</summary>
    private static List<string> FindWarnings(Dictionary<string, string> facts)
    {
        List<string> warnings = [];
        if (facts.GetValueOrDefault("aof_enabled") == "0")
        {
            warnings.Add(
                "Redis doesn't write an append-only file, so decisions are lost if Redis crashes; set 'appendonly yes' (and 'appendfsync everysec' or 'always')"
            );
        }

        if (facts.GetValueOrDefault("aof_last_write_status", "ok") != "ok")
        {
            warnings.Add(
                "Redis couldn't write its append-only file at the last attempt; check the disk of the Redis server"
            );
        }

        return warnings;
    }

    /// <summary>Returns the addresses of the server, without its credentials.</summary>
    public static string Describe(ConfigurationOptions options) =>
        string.Join(
            ", ",
            options.EndPoints.Select(one =>
                one is System.Net.DnsEndPoint host ? $"{host.Host}:{host.Port}" : one.ToString()
            )
        );
}
