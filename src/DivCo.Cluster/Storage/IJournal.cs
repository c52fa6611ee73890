namespace DivCo.Cluster.Storage;

/// <summary>
/// Journals for states that are too large to rewrite at each change. A journal has a name and numbered batches of changes. Each number is used only
/// once: if two writers have both read up to batch n, only one of them can append batch n + 1. Callers need no other guarantee.
/// </summary>
internal interface IJournal
{
    /// <summary>Returns the batches with numbers above <paramref name="after"/>, in ascending order.</summary>
    IAsyncEnumerable<JournalBatch> Read(string name, long after);

    /// <summary>
    /// Appends batch <paramref name="known"/> + 1 durably. Returns false if another writer was first, so <paramref name="known"/> isn't the
    /// newest batch.
    /// </summary>
    Task<bool> TryAppend(string name, long known, byte[] batch);

    /// <summary>Removes the batches with numbers below <paramref name="before"/>, which must not be above the newest batch.</summary>
    Task Trim(string name, long before);

    /// <summary>Removes a whole journal. A new one with its name begins with batch 1 again.</summary>
    Task Delete(string name);
}
