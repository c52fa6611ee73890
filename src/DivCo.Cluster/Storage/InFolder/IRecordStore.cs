namespace DivCo.Cluster.Storage;

/// <summary>The records of a <see cref="FolderStore"/>, which this process or another one has opened.</summary>
internal interface IRecordStore
{
    /// <inheritdoc cref="FolderStore.Read"/>
    Task<FolderRecord> Read(RecordKey key);

    /// <inheritdoc cref="FolderStore.TryWrite" path="/summary"/>
    Task<bool> TryWrite(RecordKey key, long expected, byte[]? value);
}
