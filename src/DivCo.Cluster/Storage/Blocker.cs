namespace DivCo.Cluster.Storage;

/// <summary>
/// A temporary reason why a server can't write. The file system rejects writes (full, read-only, no permission, over quota), or the Redis
/// server can't be reached. Callers report the blocker, wait and retry.
/// </summary>
/// <param name="Text">The problem and its cause. Completes a sentence that starts with a trial or a server.</param>
/// <param name="IsRedis">
/// True if the Redis server with the records can't be used, or has lost the records. Decisions then wait for Redis, but training continues.
/// </param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Blocker(string Text, bool IsRedis = false)
{
    /// <summary>If a worker makes no progress for an unknown reason, the time that passed until it said so. Otherwise null.</summary>
    public TimeSpan? StalledFor { get; init; }

    /// <summary>
    /// Returns the blocker that an exception reports. Returns null if waiting won't help: for a bug, a damaged record, or a record that
    /// another activation wrote first.
    /// </summary>
    internal static Blocker? FromException(Exception e) =>
        e switch
        {
            _ when RedisOutage.FindCause(e) is { } cause => ForRedis(cause),

            // Orleans wraps exceptions from its storage.
            OrleansException { InnerException: { } inner } => FromException(inner),

            // Orleans throws exactly this type if no live server can host the called grain, for example while the cluster starts or shuts down.
            OrleansException when e.GetType() == typeof(OrleansException) => new(
                "can't find a server that leads the cluster"
            ),
            FolderStoreException => null,
            IOException or UnauthorizedAccessException => new($"cannot write: {e.Message}"),
            _ => null,
        };

    internal static Blocker ForRedis(string cause) =>
        new($"cannot use the Redis server that keeps the records: {cause}", IsRedis: true);

    /// <summary>
    /// Runs a write to the file system. Returns null on success, otherwise the blocker, which is also logged. Throws if the Redis server
    /// with the records can't be reached.
    /// </summary>
    internal static async Task<Blocker?> TryWrite(Func<Task> write, ILogger log)
    {
        try
        {
            await write();
            return null;
        }
        catch (Exception e) when (FromException(e) is { IsRedis: false } blocker)
        {
            log.LogWarning("{Blocker}", blocker.Text);
            return blocker;
        }
    }
}

/// <summary>The method through which all grains write their state.</summary>
internal static class GrainRecords
{
    /// <summary>Writes a new state. If the write fails, the grain keeps its previous state in memory.</summary>
    /// <param name="forget">
    /// Called if waiting won't help, for example because another activation wrote first. The caller must then drop its state and reload the record.
    /// Not called for a <see cref="Blocker"/>, because the grain can retry later. If the failed write did reach the storage, the retry detects
    /// that.
    /// </param>
    public static async Task Write<T>(this IPersistentState<T> record, T next, Action forget)
    {
        var before = record.State;
        record.State = next;
        try
        {
            await record.WriteStateAsync();
        }
        catch (Exception e)
        {
            record.State = before;
            if (Blocker.FromException(e) is null)
            {
                forget();
            }

            throw;
        }
    }
}
