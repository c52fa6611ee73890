using Microsoft.Extensions.Options;
using Orleans.Configuration;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Lease on the silo's name, so that no second silo runs with the same name. Names must be unique, because device ids start with them. The silo
/// renews the lease in Redis while it runs. A restarted silo waits until the lease of its previous process expires. The silo doesn't start if another
/// process keeps renewing the lease. Correctness doesn't depend on the lease: if two silos had the same name, ETags and quorum epochs would still
/// reject outdated writes and commands.
/// </summary>
internal sealed class RedisNameLease(
    RedisSettings settings,
    IOptions<ClusterOptions> cluster,
    ILocalSiloDetails local,
    RedisHealth health,
    TimeProvider time,
    ILogger<RedisNameLease> log
) : ILifecycleParticipant<ISiloLifecycle>, IAsyncDisposable
{
    private static readonly TimeSpan _term = TimeSpan.FromSeconds(9);
    private static readonly TimeSpan _renewal = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan _retry = TimeSpan.FromMilliseconds(500);

    private readonly CancellationTokenSource _stop = new();
    private readonly string _holder = $"{local.SiloAddress}";
    private ConnectionMultiplexer? _redis;
    private Task _renewing = Task.CompletedTask;

    private RedisKey Key => $"{cluster.Value.ServiceId}/{cluster.Value.ClusterId}/names/{local.Name}";

    public void Participate(ISiloLifecycle lifecycle) =>
        lifecycle.Subscribe(nameof(RedisNameLease), ServiceLifecycleStage.First + 1, Acquire, Release);

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        if (_redis is not null)
        {
            await _redis.DisposeAsync();
        }

        _stop.Dispose();
    }

    private async Task Acquire(CancellationToken cancellation)
    {
        _redis = await ConnectionMultiplexer.ConnectAsync(settings.ToConfiguration());
        using var retry = new PeriodicTimer(_retry, time);
        using var timeout = new CancellationTokenSource(_term + _renewal, time);
        while (!await _redis.GetDatabase().StringSetAsync(Key, _holder, _term, When.NotExists))
        {
            if (timeout.IsCancellationRequested)
            {
                throw new RedisException(
                    $"--name {local.Name}: a silo with this name is already running at {await _redis.GetDatabase().StringGetAsync(Key)}; stop it, or choose another name"
                );
            }

            await retry.WaitForNextTickAsync(cancellation);
        }

        _renewing = Task.Run(Renew, CancellationToken.None);
    }

    private async Task Renew()
    {
        using var tick = new PeriodicTimer(_renewal, time);
        try
        {
            while (await tick.WaitForNextTickAsync(_stop.Token))
            {
                await RenewOnce();
            }
        }
        catch (OperationCanceledException)
        {
            // Stopping.
        }
    }

    private async Task RenewOnce()
    {
        try
        {
            var database = _redis!.GetDatabase();
            if (
                !await database.LockExtendAsync(Key, _holder, _term)
                && !await database.StringSetAsync(Key, _holder, _term, When.NotExists)
            )
            {
                log.LogError(
                    "Another silo named {Name} is running at {Holder}; stop one of these two silos",
                    local.Name,
                    await database.StringGetAsync(Key)
                );
            }

            health.IsUp = true;
        }
        catch (Exception e) when (e is StackExchange.Redis.RedisException or TimeoutException)
        {
            health.IsUp = false;
            log.LogWarning("Cannot renew the lease on the name {Name}: {Message}", local.Name, e.Message);
        }
    }

    private async Task Release(CancellationToken cancellation)
    {
        await _stop.CancelAsync();
        await _renewing;
        if (_redis is not null)
        {
            try
            {
                await _redis.GetDatabase().LockReleaseAsync(Key, _holder);
            }
            catch (Exception e) when (e is StackExchange.Redis.RedisException or TimeoutException)
            {
                log.LogInformation(
                    "Cannot release the lease on the name {Name} ({Message}); the lease expires automatically",
                    local.Name,
                    e.Message
                );
            }
        }
    }
}

/// <summary>Result of this silo's last write to Redis. Even an idle silo writes every few seconds, to renew the lease on its name.</summary>
internal sealed class RedisHealth
{
    private volatile bool _isUp = true;

    public bool IsUp
    {
        get => _isUp;
        set => _isUp = value;
    }
}
