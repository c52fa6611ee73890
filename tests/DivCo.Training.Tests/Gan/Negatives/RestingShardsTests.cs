using DivCo.Images;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Gan.Negatives;

/// <summary>Tests the steps in which no condition is contrasted, so that the shards of negatives have no work.</summary>
public sealed class RestingShardsTests
{
    [Theory]
    [InlineData("class_conditional")]
    [InlineData("paired")]
    [InlineData("unpaired")]
    [Trait("speed", "slow")]
    public void A_worker_that_has_only_such_shards_gets_the_same_weights(string task)
    {
        var (config, data) = task switch
        {
            "paired" => (PairedTrials.Config(1, 2), PairedTrials.Waves),
            "unpaired" => (UnpairedTrials.Config(1, 2), UnpairedTrials.Waves),
            _ => (TestTrials.Config(1, 2, Sweeps.Settings.Norm.Instance), (Dataset)TestTrials.Modes),
        };
        config = config with { BatchSize = 1, Negatives = 2, ContrastEvery = 2, Steps = 3 };
        Assert.Equal(TrainingFolder.Train(config, 1, data: data), TrainingFolder.Train(config, 2, data: data));
    }
}
