using DivCo.Collectives.Shards;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan;

public sealed class GradientSumTests
{
    /// <summary>The vector takes many messages. Its first element is -0 in all shards, and must stay so.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void Shards_add_up_to_the_bits_of_a_binary_tree(int ranks)
    {
        const int length = (2 << 20) + 5;
        var shards = Enumerable.Range(0, 5).Select(Values).ToArray();
        var expected = Enumerable
            .Range(0, length)
            .Select(i => shards[0][i] + shards[1][i] + (shards[2][i] + shards[3][i]) + shards[4][i])
            .Select(BitConverter.SingleToInt32Bits)
            .ToArray();
        var sums = Ranks.Run(ranks, communicator =>
        {
            using var scope = NewDisposeScope();
            using var gradient = new GradientSum(length + 100, ComputeDevice.Cpu);
            using var exchange = new RankExchange(communicator, new ShardGrid(shards.Length, 1), ComputeDevice.Cpu);
            gradient.Begin(length);
            var own = ShardRanges.For(shards.Length, ranks, communicator.Rank);
            foreach (var shard in Enumerable.Range(own.Start, own.Count))
            {
                gradient.Add(shard, sum => sum.add_(ComputeDevice.Cpu.From<float>(shards[shard], length)));
            }

            var total = exchange.IsAlone ? gradient.Root(shards.Length) : gradient.ReserveTotal();
            if (!exchange.IsAlone)
            {
                exchange.SumGradient(gradient.Nodes, total)(0);
            }

            return ComputeDevice.Read<int>(total);
        });
        Assert.All(sums, sum => Assert.True(sum.AsSpan().SequenceEqual(expected)));

        static float[] Values(int shard) =>
            [float.NegativeZero, .. Enumerable.Range(1, length - 1).Select(i => 1f / (i + (0.1f * shard)))];
    }

    [Theory]
    [InlineData(1, 1)]
    [InlineData(2, 1)]
    [InlineData(8, 3)]
    public void All_updates_share_a_few_buffers(int shards, int buffers)
    {
        using var scope = NewDisposeScope();
        using var gradient = new GradientSum(100, ComputeDevice.Cpu);
        var addresses = new HashSet<nint>();
        foreach (var length in (int[])[100, 30, 100])
        {
            gradient.Begin(length);
            for (var shard = 0; shard < shards; shard++)
            {
                gradient.Add(shard, sum => addresses.Add(LibTorch.Pointer(sum)));
            }

            addresses.Add(LibTorch.Pointer(gradient.Root(shards)));
        }

        Assert.Equal(buffers, addresses.Count);
    }
}
