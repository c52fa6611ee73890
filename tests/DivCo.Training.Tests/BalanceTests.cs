using DivCo.Engine.Inputs;
using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests;

/// <summary>Trials that draw all classes equally often.</summary>
public sealed class BalanceTests
{
    private static readonly TrainingConfig _config = TestTrials.Config(2, 2) with { Steps = 2, Negatives = 2 };

    [Fact]
    [Trait("speed", "slow")]
    public void The_state_is_the_same_for_any_number_of_workers()
    {
        var balanced = _config with { Dataset = _config.Dataset with { Balance = true } };
        var plain = Train(_config, 1);
        var even = Train(balanced, 1);
        Assert.Equal((plain, even), (Train(_config, 2), Train(balanced, 3)));
        Assert.NotEqual(plain, even);
    }

    [Fact]
    public void Rare_classes_are_drawn_as_often_as_common_ones()
    {
        int[][] classes =
        [
            [.. Enumerable.Range(0, 190)],
            [.. Enumerable.Range(190, 10)],
        ];
        var sampler = new ShardedSampler(seed: 1, count: 200, batchSize: 20) { Classes = classes };
        var drawn = Enumerable.Range(0, 500).SelectMany(step => sampler.Batch(step).ToArray()).ToList();
        Assert.InRange(drawn.Count(image => image >= 190), 4800, 5200); // four standard deviations
        Assert.Equal(200, drawn.Distinct().Count());
    }

    private static string Train(TrainingConfig config, int workers)
    {
        using var folder = new TrainingFolder { Data = TestTrials.Modes };
        folder.Run(config, workers);
        return folder.StateHash;
    }
}
