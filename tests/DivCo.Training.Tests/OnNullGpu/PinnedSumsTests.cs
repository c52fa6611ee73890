using DivCo.Collectives.Shards;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.OnNullGpu;

public sealed class PinnedSumsTests : NullGpuTest
{
    private const int Bucket = PinnedSums.BucketLength;

    [Fact]
    public void A_finished_bucket_is_uploaded_before_the_host_waits_for_the_next_download()
    {
        using var scope = NewDisposeScope();
        var device = Gpu(1);
        var sum = device.From<float>(new float[3 * Bucket], 3 * Bucket);
        var memory = device.Pin(new HostTensor<float>(3 * Bucket).Tensor);
        var before = Counters(1);
        var pinned = new PinnedSums(device.Gpu!, [(TreeNode.Leaf(0), sum)], sum, memory);
        pinned.Progress.Needed(2 * Bucket);
        pinned.Progress.Finished((2 * Bucket) - 1);

        var used = Counters(1) - before;
        Assert.Equal(3 * Bucket * sizeof(float), used.DownPinned);
        Assert.Equal(Bucket * sizeof(float), used.UpPinned);

        // On a null GPU, a download holds NaN until the host has waited for it.
        Assert.Equal(2 * Bucket, LibTorch.Elements<float>(memory).IndexOfAnyExcept(0f));
        device.Gpu!.Call("cuStreamSynchronize", CudaContext.DefaultStream);
    }

    /// <summary>The first server has two sums or two GPUs. The vector is longer than what may be in flight, and takes several connections.</summary>
    [Theory]
    [InlineData(1, 1)]
    [InlineData(2, 1)]
    [InlineData(2, 2)]
    public async Task GPUs_of_two_servers_add_many_buckets_to_the_bits_of_the_tree(int first, int second)
    {
        const int Length = (5 * Bucket) + 5;
        const int Shards = 5;
        const int Updates = 2;
        var values = Enumerable.Range(1, Length + Shards + Updates).Select(i => 1f / i).ToArray();
        var expected = Enumerable
            .Range(0, Length + Updates)
            .Select(i => values[i] + values[i + 1] + (values[i + 2] + values[i + 3]) + values[i + 4])
            .ToArray();
        var uploaded = await GpuTrial.RunRanks([first, second], communicator =>
        {
            using var scope = NewDisposeScope();
            var device = Gpu(communicator.Rank);
            using var gradient = new GradientSum(Length, device);
            using var exchange = new RankExchange(communicator, new ShardGrid(Shards, 1), device);
            var own = ShardRanges.For(Shards, communicator.Size, communicator.Rank);
            var source = device.From<float>(values, values.Length);
            var before = Counters(communicator.Rank);

            // Read the totals only at the end, because a read waits for the GPU.
            List<Tensor> totals = [];
            for (var update = 0; update < Updates; update++)
            {
                gradient.Begin(Length);
                foreach (var shard in Enumerable.Range(own.Start, own.Count))
                {
                    gradient.Add(shard, sum => sum.add_(source.narrow(0, update + shard, Length)));
                }

                var total = gradient.ReserveTotal();
                before = Counters(communicator.Rank);
                exchange.SumGradient(gradient.Nodes, total)(update);
                totals.Add(total.clone());
            }

            Assert.All(totals, (total, update) =>
                Assert.True(expected.AsSpan(update, Length).SequenceEqual(ComputeDevice.Read<float>(total)))
            );
            return (Counters(communicator.Rank) - before).UpPinned;
        });

        // In an update, each server uploads the total once.
        Assert.Equal(2 * Length * sizeof(float), uploaded.Sum());
    }
}
