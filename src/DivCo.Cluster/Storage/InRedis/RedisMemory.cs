using System.Globalization;
using Orleans.Persistence.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>The memory that Redis uses, and the most that it can use.</summary>
/// <param name="LimitBytes">Its setting maxmemory, or else the memory of its machine.</param>
internal sealed record RedisMemory(long UsedBytes, long LimitBytes)
{
    /// <summary>Asks Redis. Null if it doesn't answer, or names no limit.</summary>
    public static async Task<RedisMemory?> Read(RedisConnection redis)
    {
        try
        {
            return Parse($"{await redis.Call(database => database.ExecuteAsync("INFO", "memory"))}");
        }
        catch (RedisStorageException)
        {
            return null; // the metric divco.redis.up reports an outage
        }
    }

    private static RedisMemory? Parse(string info)
    {
        var facts = info.Split('\n').Select(line => line.Split(':', 2)).ToLookup(sides => sides[0], sides => sides[^1]);
        var limit = Find("maxmemory") is > 0 and var set ? set : Find("total_system_memory");
        return limit > 0 ? new(Find("used_memory"), limit) : null;

        long Find(string name) =>
            long.TryParse(facts[name].FirstOrDefault(), CultureInfo.InvariantCulture, out var bytes) ? bytes : 0;
    }
}
