using Orleans.Persistence.Redis;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Check that Redis still has this cluster's records, the stored state of its sweeps and trials. While the records are
/// lost, all reads and writes fail as if Redis were unreachable: no decisions are made, but trials continue to train.
/// </summary>
internal sealed class RedisRecords(RedisSettings settings, string cluster, string results) : IAsyncDisposable
{
    private readonly RedisConnection _redis = new(settings);

    /// <summary>The identity (a random text) of the records that this server uses. Null in a gateway until a silo has created them.</summary>
    private volatile string? _id;

    private volatile bool _areLost;

    /// <summary>Explains which records are lost and what to do. Null if no records are lost.</summary>
    public string? Loss =>
        _areLost
            ? $"the records of the sweeps in {results} are lost: the Redis server at {Address} was emptied. "
                + "Running trials continue and keep their checkpoints, but no decisions are made and nothing is deleted. "
                + "Restart a server that isn't a gateway: the others follow, the sweeps come back from the results, and 'divco resume' continues them"
            : null;

    private string Key => $"{cluster}/{cluster}/records";

    private string Address => RedisCheck.Describe(settings.ToConfiguration());

    /// <summary>Looks for the records when the server starts. If Redis has none, stores a new identity there and in the results folder.</summary>
    /// <param name="isReadOnly">True for a gateway, which writes nothing, and might have no access to the results folder.</param>
    /// <returns>A warning if new records replace lost ones. Otherwise null.</returns>
    /// <exception cref="RedisException">The records of the results folder are in another Redis server. Nothing was written.</exception>
    public async Task<string?> Open(bool isReadOnly)
    {
        var stored = await ReadId();
        var marker = RecordsIdentity.ReadMarker(results, cluster);
        if (marker?.Accepts(stored, Address) == false)
        {
            throw new RedisException(
                $"--redis: {Address} doesn't have the records of {results}, which were last seen at {marker.Redis}; correct the address. "
                    + $"If those records are gone for good, delete {RecordsIdentity.MarkerPath(results, cluster)}, or choose another --cluster: the sweeps then come back from the results"
            );
        }

        if (isReadOnly)
        {
            _id = stored;
            return null;
        }

        var current = new RecordsIdentity(stored ?? await GetOrSet(Key, $"{Guid.NewGuid():N}"), Address);
        if (marker != current)
        {
            current.WriteMarker(results, cluster);
        }

        _id = current.Id;
        return marker is not null && stored is null
            ? $"the Redis server at {Address} was emptied, so the sweeps come back from {results}; to continue those that were running, use 'divco resume'"
            : null;
    }

    /// <summary>Looks for the records while the server runs, and updates <see cref="Loss"/>.</summary>
    /// <returns>True if other records have replaced those with which this server started.</returns>
    public async Task<bool> Refresh()
    {
        var stored = await ReadId();
        _id ??= stored;
        _areLost = stored != _id;
        return _areLost && stored is not null;
    }

    /// <exception cref="RedisStorageException">The records are lost.</exception>
    public async Task EnsurePresent()
    {
        if (await ReadId() != _id)
        {
            _areLost = true; // so that callers of the API get the reason immediately
            throw new RedisStorageException($"{Address} doesn't have the records of this cluster");
        }
    }

    /// <summary>Stores a text that all servers of a cluster share, unless another server has already stored one.</summary>
    /// <returns>The text that Redis has now.</returns>
    public async Task<string> GetOrSet(string key, string text)
    {
        var database = await _redis.GetDatabase();
        return await database.StringSetAsync(key, text, when: When.NotExists)
            ? text
            : (await database.StringGetAsync(key)).ToString();
    }

    public ValueTask DisposeAsync() => _redis.DisposeAsync();

    private async Task<string?> ReadId() => await (await _redis.GetDatabase()).StringGetAsync(Key);
}
