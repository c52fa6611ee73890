using DivCo.Training.Steps;

namespace DivCo.Training.Tests.Steps;

public sealed class AuditDrawTests
{
    [Theory]
    [InlineData(0.01)]
    [InlineData(0.25)]
    [InlineData(0.9)]
    public void The_rate_decides_how_many_shards_are_drawn(double rate)
    {
        const int Updates = 20_000,
            Shards = 8;
        var draw = new AuditSampler(seed: 7, rate);
        var perShard = new int[Shards];
        for (var update = 0; update < Updates; update++)
        {
            for (var shard = 0; shard < Shards; shard++)
            {
                perShard[shard] += draw.Selects(update, shard) ? 1 : 0;
            }
        }

        // For each shard, the limits are five standard deviations of the binomial distribution.
        var deviation = Math.Sqrt(Updates * rate * (1 - rate));
        Assert.All(perShard, drawn =>
            Assert.InRange(drawn, (Updates * rate) - (5 * deviation), (Updates * rate) + (5 * deviation))
        );
    }

    [Fact]
    public void A_higher_rate_draws_the_same_shards_and_more()
    {
        AuditSampler low = new(seed: 7, 0.2),
            high = new(seed: 7, 0.6);
        Assert.All(Enumerable.Range(0, 1000), update =>
            Assert.True(!low.Selects(update, 3) || high.Selects(update, 3))
        );
        Assert.All(Enumerable.Range(0, 1000), update => Assert.True(new AuditSampler(seed: 7, 1).Selects(update, 3)));
    }

    [Fact]
    public void Every_element_of_the_sums_may_be_drawn()
    {
        var draw = new AuditSampler(seed: 7, 1);
        var counts = new int[10];
        for (var update = 0; update < 10_000; update++)
        {
            counts[draw.DrawElementIndex(update, 1000) / 100]++;
        }

        Assert.All(counts, count => Assert.InRange(count, 850, 1150));
        Assert.All(Enumerable.Range(0, 100), update => Assert.Equal(0, draw.DrawElementIndex(update, 1)));
    }

    /// <summary>
    /// Later releases must make the same draws. Another program computed the expected values from the definition of the random stream.
    /// </summary>
    [Fact]
    public void The_seed_alone_decides_what_is_drawn()
    {
        var draw = new AuditSampler(seed: 42, 0.02);
        var drawn =
            from update in Enumerable.Range(0, 120)
            from shard in Enumerable.Range(0, 4)
            where draw.Selects(update, shard)
            select (update, shard);
        Assert.Equal([(11, 0), (29, 0), (39, 3), (48, 1), (70, 2), (90, 2), (99, 0), (112, 2)], drawn);
        Assert.Equal(
            [19, 26, 39, 55, 76, 88, 97, 106],
            Enumerable.Range(0, 120).Where(update => draw.DrawElementIndex(update, 1000) < 30)
        );
    }

    [Fact]
    public void A_rate_of_0_turns_it_off_and_impossible_rates_are_refused()
    {
        Assert.Null(AuditSampler.Create(7, 0));
        Assert.NotNull(AuditSampler.Create(7, 1));
        Assert.All((double[])[-0.1, 1.1, double.NaN], rate =>
            Assert.Contains(
                "audit: must be between 0 and 1",
                Assert.Throws<ArgumentOutOfRangeException>(() => AuditSampler.Create(7, rate)).Message
            )
        );
    }
}
