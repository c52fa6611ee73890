using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Persistence.Redis;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Lease on the silo's name, so that no second silo runs with the same name. Names must be unique, because device ids start with them. The silo
/// renews the lease in Redis while it runs. A restarted silo waits until the lease of its previous process expires. The silo doesn't start if another
/// process keeps renewing the lease. Correctness doesn't depend on the lease: if two silos had the same name, ETags and quorum epochs would still
/// reject outdated writes and commands.
/// </summary>
internal sealed class RedisNameLease(
    RedisConnection redis,
    IOptions<ClusterOptions> cluster,
    ILocalSiloDetails local,
    TimeProvider time,
    ILogger<RedisNameLease> log
) : ILifecycleParticipant<ISiloLifecycle>, IDisposable
{
    private static readonly TimeSpan _term = TimeSpan.FromSeconds(9);
    private static readonly TimeSpan _renewal = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan _retry = TimeSpan.FromMilliseconds(500);

    private readonly PeriodicTimer _tick = new(_renewal, time);
    private readonly string _holder = $"{local.SiloAddress}";
    private Task _renewing = Task.CompletedTask;

    private RedisKey Key => $"{cluster.Value.ServiceId}/{cluster.Value.ClusterId}/names/{local.Name}";

    public void Participate(ISiloLifecycle lifecycle) =>
        lifecycle.Subscribe(nameof(RedisNameLease), ServiceLifecycleStage.First + 1, Acquire, Release);

    public void Dispose() => _tick.Dispose();

    /// <summary>Takes or renews a lease. The holder may have it without knowing, if an earlier call has timed out.</summary>
    /// <returns>The other silo that has the lease. Null if the holder has it now.</returns>
    public static async Task<string?> Take(RedisConnection redis, RedisKey key, string holder)
    {
        const string Script = """
            local holder = redis.call('GET', KEYS[1])
            if holder and holder ~= ARGV[1] then
                return holder
            end
            redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
            """;
        return (string?)await redis.Evaluate(Script, key, holder, (long)_term.TotalMilliseconds);
    }

    private async Task Acquire(CancellationToken cancellation)
    {
        using var retry = new PeriodicTimer(_retry, time);
        using var timeout = new CancellationTokenSource(_term + _renewal, time);
        while (await Take(redis, Key, _holder) is { } other)
        {
            if (timeout.IsCancellationRequested)
            {
                throw new RedisException(
                    $"--name {local.Name}: a silo with this name is already running at {other}; stop it, or choose another name"
                );
            }

            await retry.WaitForNextTickAsync(cancellation);
        }

        _renewing = Task.Run(Renew, CancellationToken.None);
    }

    private async Task Renew()
    {
        while (await _tick.WaitForNextTickAsync())
        {
            await RenewOnce();
        }
    }

    private async Task RenewOnce()
    {
        try
        {
            if (await Take(redis, Key, _holder) is { } other)
            {
                log.LogError(
                    "Another silo named {Name} is running at {Holder}; stop one of these two silos",
                    local.Name,
                    other
                );
            }
        }
        catch (RedisStorageException)
        {
            // LostRecords logs the outage, and the next renewal takes the name again.
        }
    }

    private async Task Release(CancellationToken cancellation)
    {
        _tick.Dispose();
        await _renewing;
        try
        {
            await redis.Call(database => database.LockReleaseAsync(Key, _holder));
        }
        catch (RedisStorageException e)
        {
            log.LogInformation(
                "Cannot release the lease on the name {Name} ({Message}); the lease expires automatically",
                local.Name,
                e.Message
            );
        }
    }
}
