using System.Diagnostics;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Exchange.V1;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Tests;

public sealed class AllReduceTests
{
    [Fact]
    public void Any_number_of_ranks_gives_the_bits_of_the_naive_tree()
    {
        const int Length = 7;
        for (var shards = 1; shards <= 16; shards++)
        {
            var leaves = Leaves.Draw(shards, Length, seed: shards);
            var expected = NaiveTree.Sum(leaves)!.Bits();
            for (var size = 1; size <= shards + 1; size++)
            {
                Assert.All(Ranks.Run(size, c => c.AllReduce(new Operation(0, 0), leaves, Length)), r =>
                    Assert.Equal(expected, r.Bits())
                );
            }
        }
    }

    [Theory]
    [InlineData(1)]
    [InlineData(1023)]
    [InlineData(1025)]
    [InlineData(65_536)]
    [InlineData(300_001)]
    public void Chunks_do_not_change_the_bits(int length)
    {
        var leaves = Leaves.Draw(5, length, seed: length);
        leaves[2] = null!;
        var expected = NaiveTree.Sum(leaves)!.Bits();
        foreach (var size in (int[])[1, 2, 3, 5])
        {
            Assert.All(Ranks.Run(size, c => c.AllReduce(new Operation(0, 0), leaves, length)), r =>
                Assert.Equal(expected, r.Bits())
            );
        }
    }

    [Fact]
    public void Absent_shards_leave_negative_zeros_alone()
    {
        float[]?[] leaves = [null, [-0.0f], null, null, [-0.0f], null];
        for (var size = 1; size <= 6; size++)
        {
            Assert.All(Ranks.Run(size, c => c.AllReduce(new Operation(0, 0), leaves, 1)), r =>
                Assert.Equal(BitConverter.SingleToInt32Bits(-0.0f), BitConverter.SingleToInt32Bits(r[0]))
            );
        }
    }

    /// <summary>
    /// Rank 1 lets rank 0 read its buffer instead of sending a copy. Then rank 1 fails before rank 0 has finished the sum,
    /// which may now be wrong. No further message tells rank 0 about this, so rank 0 must check whether the buffer was revoked.
    /// </summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_sum_of_a_revoked_buffer_is_never_published(bool hasOwnShard)
    {
        var quorum = Ranks.LocalQuorum(2);
        using Mailbox own = new(quorum, 0),
            peer = new(quorum, 1);
        own.Open(ExchangeTimeouts.Default, TestContext.Current.CancellationToken);
        peer.Open(ExchangeTimeouts.Default, TestContext.Current.CancellationToken);
        var operation = new Operation(0, 0);
        var loan = new Loan(lender: 1);
        new LocalPeerLink(quorum, 1, own).Send(
            new PeerMessage(MessageKind.Contribution, quorum.Epoch, quorum.Hash)
            {
                Operation = operation,
                Node = TreeNode.Leaf(1),
                Payload = Payload.Lend<float>(new[] { 1f }, loan),
            }
        );
        loan.Revoke();
        var channel = new PeerChannel(own, [null, new LocalPeerLink(quorum, 0, peer)]);
        channel.Begin(operation, Stopwatch.GetTimestamp());
        var sum = new AllReduce<float>(channel, totalShards: 2, length: 1, [(0, new(0, 1)), (1, new(1, 1))]);
        var lost = Assert.Throws<PeerLostException>(() =>
            sum.Run([(TreeNode.Leaf(0), hasOwnShard ? new[] { 2f } : null)], new float[1])
        );
        Assert.Equal(1, lost.Rank);
        Assert.Null(peer.TryTake(operation, [1, 0]));
    }

    [Fact]
    public void Doubles_are_summed_as_doubles()
    {
        var results = Ranks.Run(2, communicator =>
        {
            double[] own = [communicator.Rank == 0 ? 1e17 : 3.0];
            var sum = new double[1];
            communicator.AllReduce<double>(new Operation(0, 0), [(TreeNode.Leaf(communicator.Rank), own)], 2, sum);
            return sum[0];
        });
        Assert.All(results, r => Assert.Equal(1e17 + 3.0, r));
    }

    [Fact]
    public void A_hundred_operations_follow_one_another()
    {
        const int Length = 2000;
        var leaves = Leaves.Draw(7, Length, seed: 1);
        var expected = NaiveTree.Sum(leaves)!.Bits();
        var wrong = Ranks.Run(3, communicator =>
            Enumerable
                .Range(0, 100)
                .Count(i =>
                    !communicator.AllReduce(new Operation(i / 2, i % 2), leaves, Length).Bits().SequenceEqual(expected)
                )
        );
        Assert.All(wrong, count => Assert.Equal(0, count));
    }

    [Fact]
    public void Every_rank_fails_if_no_shard_contributes()
    {
        // No rank leaves before all have failed. Otherwise, a slow rank could notice the lost peer first.
        using var failed = new Barrier(3);
        var errors = Ranks.Run(3, communicator =>
        {
            var error = Record.Exception(() => communicator.AllReduce(new Operation(0, 0), new float[]?[3], 1));
            failed.SignalAndWait(TestContext.Current.CancellationToken);
            return error;
        });
        Assert.All(errors, error => Assert.IsType<InvalidOperationException>(error));
    }

    [Fact]
    public void Wrong_arguments_are_named()
    {
        using var communicator = new ExchangeHub().Join(
            Ranks.LocalQuorum(2),
            1,
            ExchangeTimeouts.Default,
            CancellationToken.None
        );
        Assert.Mentions(Refuse(shard: 0, length: 2), "shards 1 to 1");
        Assert.Mentions(Refuse(shard: 1, length: 1), "2 elements");

        string Refuse(int shard, int length) =>
            Assert
                .Throws<ArgumentException>(() =>
                    communicator.AllReduce<float>(default, [(TreeNode.Leaf(shard), new float[length])], 2, new float[2])
                )
                .Message;
    }
}
