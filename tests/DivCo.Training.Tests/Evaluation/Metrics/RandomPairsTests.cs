using DivCo.Tasks.Evaluation.Metrics;

namespace DivCo.Training.Tests.Evaluation.Metrics;

public sealed class RandomPairsTests
{
    [Fact]
    public void Pairs_are_of_different_images_and_all_can_be_drawn()
    {
        var pairs = RandomPairs.Draw(images: 4, pairs: 500, seed: 3, condition: 2);
        Assert.Equal(12, pairs.Distinct().Count());
        Assert.All(pairs, pair =>
            Assert.True(pair.One != pair.Other && pair.One is >= 0 and < 4 && pair.Other is >= 0 and < 4)
        );
        Assert.Equal(pairs, RandomPairs.Draw(images: 4, pairs: 500, seed: 3, condition: 2));
        Assert.NotEqual(pairs, RandomPairs.Draw(images: 4, pairs: 500, seed: 3, condition: 1));
    }
}
