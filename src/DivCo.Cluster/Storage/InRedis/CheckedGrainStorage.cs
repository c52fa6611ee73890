using Orleans.Storage;

namespace DivCo.Cluster.Storage;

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
        await records.PrepareWrite();
        await redis.WriteStateAsync(stateName, grainId, grainState);
    }

    public async Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await records.PrepareWrite();
        await redis.ClearStateAsync(stateName, grainId, grainState);
    }
}
