using System.Text.Json;
using Orleans.Providers;
using Orleans.Runtime.Hosting;
using Orleans.Storage;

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
            .AddSingleton<ILifecycleParticipant<ISiloLifecycle>, RedisNameLease>();
        return silo;
    }

    /// <summary>Lets a process that isn't a silo find the cluster through the membership table in Redis.</summary>
    public static IClientBuilder UseRedisMembership(this IClientBuilder client, RedisSettings settings) =>
        client.UseRedisClustering(redis => redis.ConfigurationOptions = settings.ToConfiguration());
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
