using DivCo.Collectives.Shards;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests.Gan;

public sealed class ShardLatentsTests
{
    [Theory]
    [InlineData(8, 8, 8)]
    [InlineData(8, 4, 8)]
    [InlineData(12, 4, 7)]
    [InlineData(24, 2, 8)]
    public void All_shards_contrast_in_the_same_steps_and_get_their_share(int batch, int shards, int every)
    {
        var config = TestTrials.Config(shards) with { BatchSize = batch, ContrastEvery = every };
        var latents = new ShardLatents(config, new ShardGrid(shards, 1), contrasts: true, SecondCode.None);
        var steps = Enumerable.Range(config.Steps, every).ToList();

        var counts = steps.Select(step =>
            Assert.Single(
                Enumerable.Range(0, shards).Select(shard => latents.RowsAt(step, shard).Contrasted).Distinct()
            )
        );

        Assert.Equal(batch / shards, counts.Sum());
        Assert.Equal(1, steps.Average(latents.ContrastShareAt), 1e-12);
    }
}
