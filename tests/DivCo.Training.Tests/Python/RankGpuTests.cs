using DivCo.Loops;

namespace DivCo.Training.Tests.Python;

public sealed class RankGpuTests
{
    private readonly RankGpu _first = RankGpu.Of(Guid.NewGuid());
    private readonly RankGpu _second = RankGpu.Of(Guid.NewGuid());

    [Fact]
    public void Shards_with_their_own_GPUs_in_one_server_may_see_them_in_their_order() =>
        Assert.Equal([_second.Id!.Value, _first.Id!.Value], RankGpu.ListForShards([_second, _first], shards: 2));

    [Fact]
    public void Shards_that_share_a_GPU_or_lack_one_or_span_servers_see_only_their_own()
    {
        Assert.Null(RankGpu.ListForShards([_first, _second], shards: 3));
        Assert.Null(RankGpu.ListForShards([_first, _first], shards: 2));
        Assert.Null(RankGpu.ListForShards([RankGpu.Of(null), RankGpu.Of(null)], shards: 2));
        Assert.Null(RankGpu.ListForShards([_first, _second with { Server = Guid.NewGuid() }], shards: 2));
    }
}
