using DivCo.Platform;

namespace DivCo.Loops;

/// <summary>The GPU of one rank.</summary>
/// <param name="Server">A random id of the rank's process. Another server may not be allowed to open this GPU, even on the same machine.</param>
/// <param name="Id">Null for a CPU, and for a MIG instance, because CUDA shows a process only one of those.</param>
internal sealed record RankGpu(Guid Server, Guid? Id)
{
    private static readonly Guid _thisServer = Guid.NewGuid();

    public static RankGpu Of(Guid? gpu) => new(_thisServer, gpu is { } id && !GpuNames.IsMig(id) ? id : null);

    /// <summary>Returns the GPU of each shard if each has its own, and all belong to one server. Otherwise null.</summary>
    public static List<Guid>? ListForShards(IReadOnlyList<RankGpu> ranks, int shards)
    {
        var gpus = ranks.Select(rank => rank.Id).OfType<Guid>().Distinct().ToList();
        return gpus.Count == shards && ranks.All(rank => rank.Server == ranks[0].Server) ? gpus : null;
    }
}
