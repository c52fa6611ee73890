using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>A connection to Redis that is opened at its first use.</summary>
internal sealed class RedisConnection(RedisSettings settings) : IAsyncDisposable
{
    private readonly Lazy<Task<ConnectionMultiplexer>> _redis = new(() =>
    {
        var options = settings.ToConfiguration();
        options.AllowAdmin = true; // for INFO
        return ConnectionMultiplexer.ConnectAsync(options);
    });

    /// <inheritdoc cref="RedisOutage.Guard"/>
    public Task<T> Call<T>(Func<IDatabase, Task<T>> call) =>
        RedisOutage.Guard(async () => await call((await _redis.Value).GetDatabase()));

    public async ValueTask DisposeAsync()
    {
        if (_redis is { IsValueCreated: true, Value.IsCompletedSuccessfully: true })
        {
            await (await _redis.Value).DisposeAsync();
        }
    }
}
