using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests.Gan.Unpaired;

/// <summary>Tests that unpaired trials have the same state hash for any number of workers.</summary>
[Trait("speed", "slow")]
public sealed class ExactnessTests
{
    [Theory]
    [InlineData(2, 2, nameof(Terms.DivCo))]
    [InlineData(4, 1, nameof(Terms.ModeSeekingAndLatentRegression))]
    [Trait("speed", "long")]
    public void The_state_is_bitwise_the_same_for_any_number_of_workers(int data, int negatives, string terms) =>
        Check(UnpairedTrials.Config(data, negatives, terms));

    [Fact]
    [Trait("speed", "long")]
    public void The_state_is_the_same_with_all_terms_at_once() =>
        Check(UnpairedTrials.Config(2, 2).With(Terms.All with { ExtraCode = true }));

    [Fact]
    [Trait("speed", "long")]
    public void The_state_is_the_same_with_a_cycle() => Check(UnpairedTrials.Cycle(2, 2));

    private static void Check(TrainingConfig config)
    {
        var brief = config with { Steps = 2 };
        var alone = Train(brief, 1);
        Assert.Equal(alone, Train(brief, 3));
        Assert.Equal(alone, Train(brief, 1, ActivationMemory.OneShard));
    }

    private static string Train(
        TrainingConfig config,
        int workers,
        ActivationMemory memory = ActivationMemory.AllShards
    ) => TrainingFolder.Train(config, workers, memory, UnpairedTrials.Waves);
}
