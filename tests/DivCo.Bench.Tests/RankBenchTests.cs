using DivCo.Collectives;
using DivCo.Collectives.Tests;

namespace DivCo.Bench.Tests;

public sealed class RankBenchTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(5)]
    public void The_expected_sum_is_that_of_the_naive_tree(int ranks)
    {
        const int Length = 5000;
        var leaves = new BenchLeaves(ranks, Length);
        foreach (var operation in (int[])[0, 1, 1000])
        {
            var turned = Enumerable
                .Range(0, ranks)
                .Select(rank =>
                {
                    var buffer = new float[Length];
                    BenchLeaves.CopyRotated(BenchLeaves.Create(rank, Length), operation, buffer);
                    return buffer;
                })
                .ToArray();
            var sum = (float[])NaiveTree.Sum(turned)!.Clone();
            Assert.True(leaves.IsSum(sum, operation));
            Assert.False(leaves.IsSum(sum, operation + 1));
            sum[^1] = BitConverter.Int32BitsToSingle(BitConverter.SingleToInt32Bits(sum[^1]) ^ 1);
            Assert.False(leaves.IsSum(sum, operation));
        }
    }

    [Fact]
    public void Rounds_follow_one_another_and_time_every_operation()
    {
        using var bench = new RankBench(new ExchangeHub(), Ranks.LocalQuorum(3), 0, 3, 100_000);
        foreach (var operations in (int[])[1, 4])
        {
            var round = bench.AllReduce(operations);
            Assert.Equal(operations, round.Seconds.Count);
            Assert.All(round.Seconds, seconds => Assert.True(seconds > 0));
        }
    }
}
