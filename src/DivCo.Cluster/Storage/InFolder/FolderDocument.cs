using System.Text.Json;

namespace DivCo.Cluster.Storage;

/// <summary>A record that holds one small JSON document, always replaced as a whole.</summary>
internal sealed class FolderDocument<T>(IRecordStore store, RecordKey key)
    where T : class, new()
{
    private const int MaxAttempts = 1000;

    public async Task<T> Read() => (await store.Read(key)).Parse(key, () => new T());

    /// <summary>
    /// Applies <paramref name="change"/> to the newest document and writes the result. Retries if another process has written in between. If
    /// <paramref name="change"/> returns false, this method writes nothing and returns false too.
    /// </summary>
    public async Task<bool> TryChange(Func<T, bool> change)
    {
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var record = await store.Read(key);
            var document = record.Parse(key, () => new T());
            if (!change(document))
            {
                return false;
            }

            var changed = JsonSerializer.SerializeToUtf8Bytes(document, StateJson.Options);
            if (await store.TryWrite(key, record.Version, changed))
            {
                return true;
            }
        }

        throw new FolderStoreException(
            $"The record '{key}' was changed by other processes during each of {MaxAttempts} attempts to write it."
        );
    }
}
