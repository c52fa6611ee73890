using Orleans.Persistence.Redis;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>A connection to Redis that is opened at its first use.</summary>
internal sealed class RedisConnection : IAsyncDisposable
{
    private static readonly TimeSpan _diagnosisPause = TimeSpan.FromSeconds(1);

    private readonly ConfigurationOptions _options;
    private readonly Lazy<Task<ConnectionMultiplexer>> _redis;
    private int _isDiagnosing;
    private volatile bool _isRejected;

    public RedisConnection(RedisSettings settings)
    {
        _options = settings.ToConfiguration();
        _options.AllowAdmin = true; // for INFO
        _redis = new(() => ConnectionMultiplexer.ConnectAsync(_options));
    }

    /// <inheritdoc cref="RedisOutage.Guard"/>
    public async Task<T> Call<T>(Func<IDatabase, Task<T>> call)
    {
        try
        {
            var result = await RedisOutage.Guard(async () => await call((await _redis.Value).GetDatabase()));
            _isRejected = false;
            return result;
        }
        catch (RedisStorageException)
        {
            _ = Diagnose();
            if (_isRejected)
            {
                throw new RedisStorageException(
                    "the authentication has failed; if the password has changed, update --redis-password-file and restart this server"
                );
            }

            throw;
        }
    }

    /// <summary>Runs a Lua script on the primary.</summary>
    /// <inheritdoc cref="RedisOutage.Guard"/>
    public Task<RedisResult> Evaluate(string script, RedisKey key, params RedisValue[] arguments) =>
        Call(redis => redis.ScriptEvaluateAsync(script, [key], arguments, CommandFlags.DemandMaster));

    public async ValueTask DisposeAsync()
    {
        if (_redis is { IsValueCreated: true, Value.IsCompletedSuccessfully: true })
        {
            await (await _redis.Value).DisposeAsync();
        }
    }

    /// <summary>Finds out whether Redis rejects the password. The client only reports that for a new connection, and not when it reconnects.</summary>
    private async Task Diagnose()
    {
        if (Interlocked.Exchange(ref _isDiagnosing, 1) == 1)
        {
            return;
        }

        try
        {
            var options = _options.Clone();
            options.AbortOnConnectFail = true;
            await using var second = await ConnectionMultiplexer.ConnectAsync(options);
            _isRejected = false;
        }
        catch (Exception e)
        {
            _isRejected = RedisCheck.IsRejection(e);
        }

        await Task.Delay(_diagnosisPause);
        Volatile.Write(ref _isDiagnosing, 0);
    }
}
