using Orleans.Persistence.Redis;
using StackExchange.Redis;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Check that Redis still has this cluster's records, the stored state of its sweeps and trials. While the records are unavailable,
/// lost or older than this server knows them, all reads and writes fail: no decisions are made, but trials continue to train.
/// </summary>
/// <param name="silo">The name of this server. Null for a gateway, which writes nothing, and might have no access to the results folder.</param>
internal sealed class RedisRecords(RedisSettings settings, string cluster, string results, string? silo)
    : IAsyncDisposable
{
    private const string BranchField = "branch";

    /// <summary>This field exists from the moment at which the results folder has the note with the records' identity.</summary>
    private const string ResultsField = "results";

    private readonly RedisConnection _redis = new(settings);
    private readonly string _address = RedisCheck.Describe(settings.ToConfiguration());
    private readonly Lock _gate = new();

    /// <summary>The newest position that Redis has confirmed. In a gateway, it has no identity until a silo has created the records.</summary>
    private volatile RecordsPosition _known = new(null, null, 0);

    private volatile RecordsChange _change;
    private volatile string? _outage;

    /// <summary>Null in a gateway, and before <see cref="Open"/>.</summary>
    private SharedResults? _shared;

    /// <summary>Why the last <see cref="Refresh"/> couldn't use Redis. Null if it could.</summary>
    public string? Outage => _outage;

    /// <summary>Explains which records are lost and what to do. Null if no records are lost.</summary>
    public string? Loss =>
        _change switch
        {
            RecordsChange.None => null,
            RecordsChange.RolledBack =>
                $"the Redis server at {_address} has gone back to older records, so all servers restart, and the sweeps catch up with {results}. "
                    + "Sweeps that these records lack are stopped, and 'divco resume' continues them",
            RecordsChange.Emptied or RecordsChange.Replaced =>
                $"the records of the sweeps in {results} are lost: the Redis server at {_address} was emptied. "
                    + "Running trials continue and keep their checkpoints, but no decisions are made and nothing is deleted. "
                    + "Restart a server that isn't a gateway: the others follow, the sweeps come back from the results, and 'divco resume' continues them",
        };

    private string IdKey => $"{cluster}/{cluster}/records";

    private string HistoryKey => $"{cluster}/{cluster}/history";

    private string CountField => $"count/{silo}";

    /// <summary>Runs <see cref="RedisCheck.Run"/>, and checks that Redis accepts writes. Changes nothing.</summary>
    /// <inheritdoc cref="RedisCheck.Run"/>
    public async Task<IReadOnlyList<string>> CheckServer(CancellationToken cancellation)
    {
        // The key never exists, so XX sets nothing. It's still a write for Redis.
        const string Script = "return redis.call('SET', KEYS[1], '', 'XX')";
        var warnings = await RedisCheck.Run(settings, cancellation);
        try
        {
            await _redis.Evaluate(Script, $"{cluster}/{cluster}/probe").WaitAsync(cancellation);
            return warnings;
        }
        catch (RedisStorageException e)
        {
            throw new RedisException($"--redis: cannot write to {_address}: {e.Message}", e, isTemporary: true);
        }
    }

    /// <summary>Looks for the records when the server starts. If Redis has none, stores a new identity there and in the results folder.</summary>
    /// <returns>A warning if new records replace lost ones. Otherwise null.</returns>
    /// <exception cref="RedisException">Redis and the results folder don't belong together. Nothing was written.</exception>
    public async Task<string?> Open()
    {
        // In this order, because another server may be creating the identity and the note right now.
        string? notedIn = await _redis.Call(redis => redis.HashGetAsync(HistoryKey, ResultsField));
        var stored = await Read();
        var marker = RecordsIdentity.ReadMarker(results, cluster);
        var path = RecordsIdentity.MarkerPath(results, cluster);
        if (marker?.Accepts(stored.Id, _address) == false)
        {
            var remedy = stored.Id is null ? $"delete {path}, or choose" : "choose";
            throw new RedisException(
                $"--redis: {_address} doesn't have the records of {results}, which were last seen at {marker.Redis}; correct the address. "
                    + $"If those records are gone for good, {remedy} another --cluster: the sweeps then come back from the results"
            );
        }

        if (silo is null)
        {
            _known = stored;
            return null;
        }

        if (marker is null && notedIn is not null)
        {
            throw new RedisException(
                $"--results: {results} isn't the results folder of this cluster, because it lacks {path}; mount the shared folder there, or correct the path. "
                    + $"Another server has it at {notedIn}. If that folder is gone for good, choose another --cluster"
            );
        }

        _shared = new(_redis, cluster, results, silo);
        var fields = await _redis.Call(redis => redis.HashKeysAsync(HistoryKey));
        if (marker is not null && fields.Any(field => field.StartsWith("count/") && field != CountField))
        {
            await _shared.Check();
        }

        var current = new RecordsIdentity(stored.Id ?? await GetOrSet(IdKey, $"{Guid.NewGuid():N}"), _address);
        if (marker != current)
        {
            current.WriteMarker(results, cluster);
        }

        await _redis.Call(redis => redis.HashSetAsync(HistoryKey, ResultsField, results));
        _known = stored with { Id = current.Id };
        await RaiseCount();
        return marker is not null && stored.Id is null
            ? $"the Redis server at {_address} was emptied, so the sweeps come back from {results}; to continue those that were running, use 'divco resume'"
            : null;
    }

    /// <summary>Looks for the records while the server runs, and updates <see cref="Outage"/> and <see cref="Loss"/>. Never throws.</summary>
    /// <returns>Why this server must restart. Null if it needn't.</returns>
    public async Task<string?> Refresh()
    {
        try
        {
            var change = await Check();
            if (silo is not null && change == RecordsChange.None)
            {
                await RaiseCount();
                _shared?.Answer();
            }
            else if (silo is not null && change == RecordsChange.RolledBack)
            {
                await BeginBranch();
            }

            _outage = null;
            return change switch
            {
                RecordsChange.None or RecordsChange.Emptied => null,
                RecordsChange.Replaced => "the records were lost and replaced, so this server must reload them",
                RecordsChange.RolledBack => Loss,
            };
        }
        catch (RedisStorageException e)
        {
            _outage = e.Message;
            return null;
        }
    }

    /// <exception cref="RedisStorageException">The records are unavailable or lost.</exception>
    public async Task EnsurePresent()
    {
        // During an outage, fail at once. If each call waited for its timeout, the grains would be too busy to renew their leases.
        if (_outage is { } outage)
        {
            throw new RedisStorageException(outage);
        }

        if (await Check() != RecordsChange.None)
        {
            throw new RedisStorageException($"{_address} doesn't have the current records of this cluster");
        }
    }

    /// <summary>Checks the records, and makes sure that this server notices if Redis goes back to the time before the write.</summary>
    /// <inheritdoc cref="EnsurePresent"/>
    public async Task PrepareWrite()
    {
        await EnsurePresent();
        await RaiseCount();
    }

    /// <summary>Stores a text that all servers of a cluster share, unless another server has already stored one.</summary>
    /// <returns>The text that Redis has now.</returns>
    public Task<string> GetOrSet(string key, string text) =>
        _redis.Call(async redis =>
            await redis.StringSetAsync(key, text, when: When.NotExists)
                ? text
                : (await redis.StringGetAsync(key)).ToString()
        );

    public ValueTask DisposeAsync() => _redis.DisposeAsync();

    private async Task<RecordsChange> Check()
    {
        var known = _known; // before the read, because other calls raise the count meanwhile
        var stored = await Read();
        if (known.Id is null)
        {
            _known = known = stored;
        }

        return _change = known.Compare(stored);
    }

    /// <summary>Only asks the primary, because a replica may be behind. The identity comes last, so that an emptied Redis never looks like an older one.</summary>
    private Task<RecordsPosition> Read() =>
        _redis.Call(async redis =>
        {
            var history = redis.HashGetAsync(HistoryKey, [BranchField, CountField], CommandFlags.DemandMaster);
            var id = redis.StringGetAsync(IdKey, CommandFlags.DemandMaster);
            await Task.WhenAll(history, id);
            var fields = await history;
            return new RecordsPosition(await id, fields[0], (long)fields[1]);
        });

    private async Task RaiseCount()
    {
        // Orleans writes with scripts. If Redis refuses those, this write must fail too, so that the server reports an outage.
        const string Script = "return redis.call('HINCRBY', KEYS[1], ARGV[1], 1)";
        var count = (long)await _redis.Evaluate(Script, HistoryKey, CountField);
        lock (_gate)
        {
            _known = _known with { Count = Math.Max(_known.Count, count) };
        }
    }

    /// <summary>Only the first server that notices a rollback replaces the branch, so that each server restarts once.</summary>
    private Task<bool> BeginBranch() =>
        _redis.Call(redis =>
        {
            var change = redis.CreateTransaction();
            change.AddCondition(
                _known.Branch is { } branch
                    ? Condition.HashEqual(HistoryKey, BranchField, branch)
                    : Condition.HashNotExists(HistoryKey, BranchField)
            );
            _ = change.HashSetAsync(HistoryKey, BranchField, $"{Guid.NewGuid():N}");
            return change.ExecuteAsync();
        });
}
