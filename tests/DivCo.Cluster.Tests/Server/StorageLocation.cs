using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Storage of a test cluster as one command-line argument: a folder, or <c>redis=endpoints</c>.</summary>
internal sealed record StorageLocation(string Word)
{
    private const string Redis = "redis=";

    public static StorageLocation Of(RedisProcess redis) => new(Redis + redis.Endpoints);

    public void AddTo(ISiloBuilder silo)
    {
        if (Word.StartsWith(Redis, StringComparison.Ordinal))
        {
            silo.AddRedisStorage(Settings);
        }
        else
        {
            silo.AddFolderStorage(Word);
        }
    }

    public void AddTo(IClientBuilder client)
    {
        if (Word.StartsWith(Redis, StringComparison.Ordinal))
        {
            client.UseRedisMembership(Settings);
        }
        else
        {
            client.UseFolderClustering(Word);
        }
    }

    private RedisSettings Settings => new(Word[Redis.Length..], null, null, null);
}
