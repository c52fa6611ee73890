using Microsoft.Extensions.Options;
using Orleans.Configuration;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Journals, each stored as a Redis stream. Batch n of a journal is the stream entry with id n-0. Redis accepts a new entry only if its
/// id is higher than all earlier ids, even those of deleted entries. So appending works as a compare-and-swap and needs no Lua script.
/// </summary>
/// <param name="records">Checks at each access that Redis still has the cluster's records. Null to skip this check, for example in tests.</param>
internal sealed class RedisJournal(
    RedisConnection redis,
    IOptions<ClusterOptions> cluster,
    RedisRecords? records = null
) : IJournal
{
    private const string Field = "batch";
    private const int Page = 100;

    public async IAsyncEnumerable<JournalBatch> Read(string name, long after)
    {
        StreamEntry[] entries;
        do
        {
            entries = await redis.Call(database => database.StreamRangeAsync(Key(name), $"{after + 1}-0", "+", Page));
            foreach (var entry in entries)
            {
                after = NumberOf(entry);
                yield return new JournalBatch(after, (byte[])entry[Field]!);
            }
        } while (entries.Length == Page);

        await (records?.EnsurePresent() ?? Task.CompletedTask);
    }

    public Task<bool> TryAppend(string name, long known, byte[] batch) =>
        Write(database => TryAppend(database, Key(name), known, batch));

    public Task Trim(string name, long before) =>
        Write(async database =>
            await database.StreamRangeAsync(Key(name), "-", "+", 1, Order.Descending) is [var newest]
                ? await database.StreamTrimAsync(Key(name), (int)Math.Max(1, NumberOf(newest) - before + 1))
                : 0
        );

    public Task Delete(string name) => Write(database => database.KeyDeleteAsync(Key(name)));

    private static async Task<bool> TryAppend(IDatabase database, RedisKey key, long known, byte[] batch)
    {
        // Two checks make the append a compare-and-swap. The first check is here: the last batch that the caller knows must exist, so that no batch
        // is missing. The second check is Redis' own: it rejects a batch number that is already taken.
        if (known > 0 && await database.StreamRangeAsync(key, $"{known}-0", $"{known}-0") is [])
        {
            return false;
        }

        try
        {
            await database.StreamAddAsync(key, Field, batch, $"{known + 1}-0");
            return true;
        }
        catch (RedisServerException refused)
            when (refused.Message.Contains("equal or smaller", StringComparison.Ordinal))
        {
            // If Redis' response to an earlier attempt was lost, the stream already has this batch, and the append has succeeded.
            return await database.StreamRangeAsync(key, $"{known + 1}-0", $"{known + 1}-0") is [var there]
                && ((byte[])there[Field]!).AsSpan().SequenceEqual(batch);
        }
    }

    private async Task<T> Write<T>(Func<IDatabase, Task<T>> write)
    {
        await (records?.PrepareWrite() ?? Task.CompletedTask);
        return await redis.Call(write);
    }

    private static long NumberOf(StreamEntry entry) =>
        long.Parse($"{entry.Id}".Split('-')[0], System.Globalization.CultureInfo.InvariantCulture);

    private RedisKey Key(string name) => $"{cluster.Value.ServiceId}/journal/{name}";
}
