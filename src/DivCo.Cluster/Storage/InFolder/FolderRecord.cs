using System.Text.Json;

namespace DivCo.Cluster.Storage;

/// <summary>
/// The current version of a record, or version 0 if the record was never written. The value is null if the record was never written, or was
/// deleted.
/// </summary>
internal readonly record struct FolderRecord(long Version, byte[]? Value)
{
    public static readonly FolderRecord Absent = new(0, null);

    /// <summary>Parses the value as JSON. Returns the result of <paramref name="create"/> if there is no value.</summary>
    public T Parse<T>(RecordKey key, Func<T> create)
    {
        try
        {
            return Value is null ? create() : JsonSerializer.Deserialize<T>(Value, StateJson.Options)!;
        }
        catch (JsonException reason)
        {
            throw new FolderStoreException(
                $"This release cannot read the record '{key}', version {Version}: {reason.Message}",
                reason
            );
        }
    }
}
