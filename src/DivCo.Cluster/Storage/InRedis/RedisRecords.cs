using Orleans.Persistence.Redis;
using Orleans.Storage;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Check that Redis still has this cluster's records, the stored state of its sweeps and trials. While the records are
/// lost, all reads and writes fail as if Redis were unreachable: no decisions are made, but trials continue to train.
/// </summary>
internal sealed class RedisRecords(RedisSettings settings, string cluster, string results) : IAsyncDisposable
{
    private readonly Lazy<Task<ConnectionMultiplexer>> _redis = new(() =>
        ConnectionMultiplexer.ConnectAsync(settings.ToConfiguration())
    );

    /// <summary>The identity (a random text) of the records that this server found when it started. Null while the server starts.</summary>
    private volatile string? _id;

    private volatile string? _loss;

    /// <summary>Explains which records are lost and what to do. Null if no records are lost.</summary>
    public string? Loss => _loss;

    /// <summary>True as soon as this server has found the records.</summary>
    public bool IsOpen => _id is not null;

    private string Key => $"{cluster}/{cluster}/records";

    private string Address => RedisCheck.Describe(settings.ToConfiguration());

    /// <summary>
    /// Looks for the records when the server starts. For a new cluster, creates an identity and stores it in Redis and in the results folder.
    /// </summary>
    /// <param name="isReadOnly">
    /// True for a gateway, which writes nothing. A gateway might have no access to the results folder, so it can't know whether an empty Redis
    /// belongs to a new cluster. It has to wait until a silo has created the records.
    /// </param>
    /// <returns>
    /// True if Redis has the records. False if the records are lost, or if a gateway has to wait for them. Nothing was written if the result is
    /// false.
    /// </returns>
    public async Task<bool> TryOpen(bool isReadOnly)
    {
        var (stored, marker) = (await ReadId(), RecordsIdentity.ReadMarker(results, cluster));
        switch (RecordsIdentity.Compare(stored, marker?.Id, remembered: null))
        {
            case RecordsFinding.Lost:
                _loss = Explain(marker!);
                return false;
            case RecordsFinding.New when isReadOnly && stored is null:
                _loss = null;
                return false;
            case RecordsFinding.New:
                stored ??= await SetId(RecordsIdentity.CreateId());
                break;
        }

        var current = new RecordsIdentity(stored!, Address);
        if (marker != current && !isReadOnly)
        {
            current.WriteMarker(results, cluster);
        }

        (_id, _loss) = (stored, null);
        return true;
    }

    /// <summary>Looks for the records while the server runs, and updates <see cref="Loss"/>.</summary>
    public async Task<RecordsFinding> Refresh()
    {
        var stored = await ReadId();
        var marker = stored == _id ? null : RecordsIdentity.ReadMarker(results, cluster);
        var finding = RecordsIdentity.Compare(stored, marker?.Id, _id);
        _loss = finding == RecordsFinding.Present ? null : Explain(marker);
        return finding;
    }

    /// <exception cref="RedisStorageException">The records are lost.</exception>
    public async Task EnsurePresent()
    {
        if (await ReadId() != _id)
        {
            await Refresh(); // updates Loss, so that callers of the API get the reason immediately
            throw new RedisStorageException($"{Address} doesn't have the records of this cluster");
        }
    }

    /// <summary>
    /// Gives rebuilt records a new identity, in Redis and in the results folder.
    /// Servers that started with the lost records notice the new identity and restart.
    /// </summary>
    public async Task Adopt()
    {
        // Write the identity to the results folder first. If the process crashes before Redis has the identity too, the records still count as lost,
        // and rebuilding them again is harmless.
        var id = RecordsIdentity.CreateId();
        new RecordsIdentity(id, Address).WriteMarker(results, cluster);
        if (await SetId(id) != id)
        {
            throw new RedisException(
                $"--redis: another process created records at {Address} in the meantime; run the command again"
            );
        }
    }

    /// <summary>Compares the identity in Redis with the one in the results folder, without changing anything.</summary>
    /// <exception cref="RedisException">Redis has the records of another results folder.</exception>
    public async Task<RecordsFinding> Inspect()
    {
        var (stored, marker) = (await ReadId(), RecordsIdentity.ReadMarker(results, cluster));
        var finding = RecordsIdentity.Compare(stored, marker?.Id, remembered: null);
        return finding == RecordsFinding.Lost && stored is not null
            ? throw new RedisException(
                $"--redis: {Address} has the records of a different results folder; the records of {results} were last seen at {marker!.Redis}. Correct the address. "
                    + $"If this Redis server is the right one now, delete {RecordsIdentity.MarkerPath(results, cluster)} first"
            )
            : finding;
    }

    public async ValueTask DisposeAsync()
    {
        if (_redis is { IsValueCreated: true, Value.IsCompletedSuccessfully: true })
        {
            await (await _redis.Value).DisposeAsync();
        }
    }

    /// <param name="marker">The identity that is stored in the results folder. Null if the folder has none.</param>
    private string Explain(RecordsIdentity? marker)
    {
        var last = marker is null || marker.Redis == Address ? "" : $" (last seen at {marker.Redis})";
        return $"the records of the sweeps in {results} are lost: they aren't in the Redis server at {Address}{last}. Redis was emptied, or the address is wrong. "
            + "Running trials continue and keep their checkpoints; until the records are back, no decisions are made and nothing is deleted. "
            + "Restore a backup of Redis or correct --redis, and the servers continue automatically. "
            + "Without a backup, rebuild the records from the results: 'divco restore --dry-run' shows what comes back";
    }

    private async Task<string?> ReadId() => await (await _redis.Value).GetDatabase().StringGetAsync(Key);

    /// <summary>Stores an identity, unless Redis already has one. Returns the identity that Redis has now.</summary>
    private async Task<string> SetId(string id)
    {
        var database = (await _redis.Value).GetDatabase();
        return await database.StringSetAsync(Key, id, when: When.NotExists)
            ? id
            : (await database.StringGetAsync(Key)).ToString();
    }
}

/// <summary>Orleans' Redis storage with an additional check: all calls fail while the cluster's records are lost.</summary>
internal sealed class CheckedGrainStorage(IGrainStorage redis, RedisRecords records) : IGrainStorage
{
    public async Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await redis.ReadStateAsync(stateName, grainId, grainState);

        // Check after reading: if Redis was emptied before the read, the grain seems to have no stored state.
        await records.EnsurePresent();
    }

    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await records.EnsurePresent();
        await redis.WriteStateAsync(stateName, grainId, grainState);
    }

    public async Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await records.EnsurePresent();
        await redis.ClearStateAsync(stateName, grainId, grainState);
    }
}
