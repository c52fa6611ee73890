using System.Globalization;
using System.Text.Json;
using Orleans.Serialization.Serializers;
using Orleans.Storage;

namespace DivCo.Cluster.Storage;

/// <summary>Orleans grain storage in JSON records. The ETag is the record's version, so only one of two duplicate activations can write.</summary>
internal sealed class FolderGrainStorage(IRecordStore store, IActivatorProvider activators) : IGrainStorage
{
    internal const string Table = "state";

    public async Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var key = KeyOf(stateName, grainId);
        var record = await store.Read(key);
        grainState.State = record.Parse(key, New<T>);
        grainState.ETag = record.Version == 0 ? null : ETagOf(record.Version);
        grainState.RecordExists = record.Value is not null;
    }

    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        grainState.ETag = await Write(
            stateName,
            grainId,
            grainState.ETag,
            JsonSerializer.SerializeToUtf8Bytes(grainState.State, StateJson.Options)
        );
        grainState.RecordExists = true;
    }

    public async Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await Write(stateName, grainId, grainState.ETag, null);
        grainState.ETag = null;
        grainState.State = New<T>();
        grainState.RecordExists = false;
    }

    private async Task<string> Write(string stateName, GrainId grainId, string? etag, byte[]? value)
    {
        var key = KeyOf(stateName, grainId);
        var expected = string.IsNullOrEmpty(etag)
            ? 0
            : long.Parse(etag, NumberStyles.None, CultureInfo.InvariantCulture);
        if (await store.TryWrite(key, expected, value))
        {
            return ETagOf(expected + 1);
        }

        var newest = ETagOf((await store.Read(key)).Version);
        throw new InconsistentStateException(
            $"Another activation of grain {grainId} has written the state '{stateName}': found version {newest}, expected {expected}.",
            newest,
            etag
        );
    }

    private static RecordKey KeyOf(string stateName, GrainId grainId) => new(Table, $"{stateName}/{grainId}");

    private static string ETagOf(long version) => version.ToString(CultureInfo.InvariantCulture);

    private T New<T>() => activators.GetActivator<T>().Create();
}
