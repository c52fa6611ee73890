using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Tests;

/// <summary>
/// Tests of all-reduces between servers with several ranks. A placement has one letter for each rank, which names its server. All bytes for a server
/// pass a relay that counts them.
/// </summary>
public sealed class PlacementTests : IAsyncLifetime
{
    private ExchangeServer[] _servers = [];
    private Wire[] _wires = [];

    public async ValueTask InitializeAsync()
    {
        _servers = await ExchangeServer.StartManyAsync(3);
        _wires = Array.ConvertAll(_servers, server => new Wire(server.Address));
    }

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(_wires.Select(wire => wire.DisposeAsync().AsTask()));
        await Task.WhenAll(_servers.Select(server => server.DisposeAsync().AsTask()));
    }

    /// <summary>With 12 shards, the tree leaves two sums on each server: 0 to 3 and 4 to 5, or 6 to 7 and 8 to 11.</summary>
    [Theory]
    [InlineData("AABB", 4, 1)]
    [InlineData("AAAABBBB", 8, 1)]
    [InlineData("AAABBB", 12, 1.5)]
    [InlineData("AABBCC", 6, 4.0 / 3)]
    public void A_server_adds_up_its_ranks_before_it_sends(string placement, int shards, double gradients)
    {
        const int Length = 240_000;
        AssertSum(placement, Leaves.Draw(shards, Length, seed: 1));
        foreach (var server in placement.Distinct())
        {
            var bytes = _wires[server - 'A'].Connections.Sum(connection => connection.Carried);
            Assert.InRange(bytes / (gradients * Length * sizeof(float)), 0.99, 1.05);
        }
    }

    [Theory]
    [InlineData("AABB")]
    [InlineData("ABBBB")]
    [InlineData("AAABC")]
    [InlineData("ABAB")]
    [InlineData("AABBA")]
    [Trait("speed", "slow")]
    public void Any_placement_gives_the_bits_of_the_naive_tree(string placement)
    {
        // With few shards, some ranks or servers have none. A length of 5 is one chunk, and the other one has a chunk for each rank.
        var random = new Random(1);
        var cases =
            from shards in Enumerable.Range(1, 13)
            from length in (int[])[5, 5200]
            from hasGaps in (bool[])[false, true]
            let present = random.Next(shards)
            select Leaves
                .Draw(shards, length, seed: shards)
                .Select((leaf, shard) => hasGaps && shard != present && random.Next(2) == 0 ? null : leaf)
                .ToArray();
        AssertSum(placement, [.. cases]);
    }

    [Fact]
    [Trait("speed", "long")]
    public void More_chunks_than_may_be_in_flight_block_no_rank() =>
        AssertSum("AABBB", Leaves.Draw(shards: 7, length: 10_000_000, seed: 1));

    /// <summary>The rank overwrites its buffer when it has failed. Its neighbour may still have to add that buffer, or to send it on.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void All_ranks_lose_a_rank_that_fails_halfway_and_finished_parts_are_right(int failing)
    {
        const int Length = 600_000;
        var leaves = Leaves.Draw(5, Length, seed: 1);
        var expected = NaiveTree.Sum(leaves)!;
        var errors = Run("AAABB", communicator =>
        {
            var values = leaves[communicator.Rank];
            var finished = 0;
            var error = Record.Exception(() =>
                communicator.AllReduce<float>(
                    new Operation(0, 0),
                    [(TreeNode.Leaf(communicator.Rank), values)],
                    leaves.Length,
                    values,
                    progress: new(FailHalfway, end => finished = end)
                )
            );
            var total = values[..finished];
            Array.Fill(values, float.NaN);
            Assert.Equal(expected[..finished].Bits(), total.Bits());
            return error;

            void FailHalfway(int needed)
            {
                if (communicator.Rank == failing && needed > Length / 2)
                {
                    throw new EndOfStreamException();
                }
            }
        });
        Assert.All(errors, (error, rank) =>
            Assert.IsType(rank == failing ? typeof(EndOfStreamException) : typeof(PeerLostException), error)
        );
    }

    /// <summary>Adds up each set of leaves, one after the other, and checks the results of all ranks.</summary>
    private void AssertSum(string placement, params float[]?[][] sums)
    {
        var expected = Array.ConvertAll(sums, leaves => NaiveTree.Sum(leaves)!.Bits());
        var wrongSums = Run(placement, communicator =>
        {
            return Enumerable
                .Range(0, sums.Length)
                .Where(number => !Add(number).SequenceEqual(expected[number]))
                .ToList();

            int[] Add(int number) =>
                communicator.AllReduce(new Operation(number, 0), sums[number], expected[number].Length).Bits();
        });
        Assert.All(wrongSums, Assert.Empty);
    }

    private T[] Run<T>(string placement, Func<Communicator, T> run)
    {
        var quorum = ExchangeServer.QuorumOf([.. placement.Select(server => _wires[server - 'A'].Address)]);
        var timeouts = new ExchangeTimeouts { Peer = TimeSpan.FromMinutes(2) };
        return Ranks.RunThreads(quorum.Size, rank =>
        {
            var hub = _servers[placement[rank] - 'A'].Hub;
            using var communicator = hub.Join(quorum, rank, timeouts, TestContext.Current.CancellationToken);
            return run(communicator);
        });
    }
}
