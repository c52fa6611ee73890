namespace DivCo.Cluster.Storage;

/// <summary>
/// Journals in the records folder. Each journal is a record, and each batch is a version of that record. Versions stay until they are trimmed.
/// </summary>
internal sealed class FolderJournal(FolderStore store) : IJournal
{
    internal const string Table = "journal";

    public async IAsyncEnumerable<JournalBatch> Read(string name, long after)
    {
        var key = new RecordKey(Table, name);
        foreach (var version in await Task.Run(() => store.VersionsAfter(key, after)))
        {
            var batch = await Task.Run(() => store.ReadVersion(key, version))
                ?? throw new FolderStoreException(
                    $"batch {version} of the journal '{name}' was trimmed while being read: another server now leads the sweep"
                );
            yield return new JournalBatch(version, batch);
        }
    }

    public Task<bool> TryAppend(string name, long known, byte[] batch) =>
        Task.Run(() => store.TryWrite(new RecordKey(Table, name), known, batch, keepsOld: true));

    public Task Trim(string name, long before) =>
        Task.Run(() => store.RemoveVersions(new RecordKey(Table, name), before));

    public Task Delete(string name) => Task.Run(() => store.Remove(new RecordKey(Table, name)));
}
