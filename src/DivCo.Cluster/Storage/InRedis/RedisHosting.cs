using System.Text.Json;
using Orleans.Providers;
using Orleans.Runtime.Hosting;
using Orleans.Storage;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Orleans configuration that keeps membership, reminders and grain state in one Redis server. Silos on any number of machines can share it.
/// </summary>
internal static class RedisHosting
{
    /// <summary>
    /// Name under which Orleans' own Redis storage is registered. <see cref="CheckedGrainStorage"/>
    /// wraps it and checks that Redis still has the cluster's records.
    /// </summary>
    private const string Unchecked = "unchecked";

    public static ISiloBuilder AddRedisStorage(this ISiloBuilder silo, RedisSettings settings)
    {
        silo.UseRedisClustering(redis => redis.ConfigurationOptions = settings.ToConfiguration());
        silo.UseRedisReminderService(redis => redis.ConfigurationOptions = settings.ToConfiguration());
        silo.AddRedisGrainStorage(Unchecked, redis =>
        {
            redis.ConfigurationOptions = settings.ToConfiguration();
            redis.GrainStorageSerializer = new RedisStateSerializer();
            redis.DeleteStateOnClear = true;
        });
        silo.Services.AddGrainStorage(ProviderConstants.DEFAULT_STORAGE_PROVIDER_NAME, (services, _) =>
            {
                var storage = services.GetRequiredKeyedService<IGrainStorage>(Unchecked);
                return services.GetService<RedisRecords>() is { } records
                    ? new CheckedGrainStorage(storage, records)
                    : storage;
            })
            .AddSingleton(_ => new RedisConnection(settings))
            .AddSingleton<IJournal, RedisJournal>()
            .AddSingleton<RedisHealth>()
            .AddSingleton<ILifecycleParticipant<ISiloLifecycle>, RedisNameLease>();
        return silo;
    }

    /// <summary>Lets a process that isn't a silo find the cluster through the membership table in Redis.</summary>
    public static IClientBuilder UseRedisMembership(this IClientBuilder client, RedisSettings settings) =>
        client.UseRedisClustering(redis => redis.ConfigurationOptions = settings.ToConfiguration());
}

/// <summary>A connection to Redis that is opened at its first use.</summary>
internal sealed class RedisConnection(RedisSettings settings) : IAsyncDisposable
{
    private readonly Lazy<Task<ConnectionMultiplexer>> _redis = new(() =>
    {
        var options = settings.ToConfiguration();
        options.AllowAdmin = true; // for INFO
        return ConnectionMultiplexer.ConnectAsync(options);
    });

    public async Task<IDatabase> GetDatabase() => (await _redis.Value).GetDatabase();

    public async ValueTask DisposeAsync()
    {
        if (_redis is { IsValueCreated: true, Value.IsCompletedSuccessfully: true })
        {
            await (await _redis.Value).DisposeAsync();
        }
    }
}

/// <summary>Serializer that writes the same JSON as the folder storage.</summary>
internal sealed class RedisStateSerializer : IGrainStorageSerializer
{
    public BinaryData Serialize<T>(T? input) => new(JsonSerializer.SerializeToUtf8Bytes(input, StateJson.Options));

    public T Deserialize<T>(BinaryData input)
    {
        try
        {
            return JsonSerializer.Deserialize<T>(input, StateJson.Options)!;
        }
        catch (JsonException reason)
        {
            throw new RedisException($"This release cannot read a stored {typeof(T).Name}: {reason.Message}", reason);
        }
    }
}
