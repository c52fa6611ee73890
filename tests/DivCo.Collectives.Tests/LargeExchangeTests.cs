using System.Runtime.InteropServices;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Tests;

/// <summary>Tests of all-reduces over several connections. Rank 1 sends to rank 0 through a relay.</summary>
public sealed class LargeExchangeTests : IAsyncLifetime
{
    /// <summary>Number of elements in one MiB.</summary>
    private const int MiB = 1 << 18;

    private const int Length = 48 * MiB;

    private static readonly float[][] _leaves = Leaves.Draw(2, Length, seed: 1);
    private static readonly float[] _expected = NaiveTree.Sum(_leaves)!;

    private readonly CancellationTokenSource _abort = new();
    private ExchangeTimeouts _timeouts = new() { Peer = TimeSpan.FromMinutes(2) };
    private ExchangeServer[] _servers = [];
    private Wire _wire = null!;

    public async ValueTask InitializeAsync()
    {
        _servers = await ExchangeServer.StartManyAsync(2);
        _wire = new Wire(_servers[0].Address);
    }

    public async ValueTask DisposeAsync()
    {
        await _wire.DisposeAsync();
        await Task.WhenAll(_servers.Select(server => server.DisposeAsync().AsTask()));
        _abort.Dispose();
    }

    [Theory]
    [InlineData(7, 1)]
    [InlineData(13, 3)]
    [InlineData(47, 8)]
    public void Only_large_sums_open_more_connections_and_the_bits_and_bytes_stay(int mebibytes, int connections)
    {
        const int Updates = 2;
        var length = (mebibytes * MiB) + 5;
        var errors = Run(communicator =>
        {
            for (var update = 1; update <= Updates; update++)
            {
                Sum(communicator, new Operation(update, 0), length);
                Sum(communicator, new Operation(update, 1), length: 3);
            }
        });

        Assert.All(errors, Assert.Null);
        Assert.Equal(connections, _wire.Connections.Count);
        double bytes = length * sizeof(float);
        Assert.InRange(_wire.Connections.Sum(connection => connection.Carried) / bytes / Updates, 1, 1.01);
        Assert.All(_wire.Connections, connection => Assert.True(connection.Carried > 0.9 * bytes / connections));
    }

    [Fact]
    [Trait("speed", "slow")]
    public void Sixteen_MiB_are_in_flight_and_finished_parts_are_final()
    {
        using var isFull = new ManualResetEventSlim();
        var errors = Run(communicator =>
        {
            var values = new float[Length];
            var needed = 0;
            var finished = 0;

            // Rank 1 starts only when rank 0 has sent all that it may send without an answer.
            Assert.True(communicator.Rank == 0 || isFull.Wait(TimeSpan.FromSeconds(30)));
            communicator.AllReduce<float>(
                new Operation(1, 0),
                [(TreeNode.Leaf(communicator.Rank), values)],
                2,
                values,
                progress: new(Fill, Check)
            );
            Assert.Equal(Length, finished);

            void Fill(int end)
            {
                _leaves[communicator.Rank].AsSpan(needed..end).CopyTo(values.AsSpan(needed));
                needed = end;
                Assert.InRange(needed - finished, 1, 16 * MiB);
                if (needed == 16 * MiB)
                {
                    isFull.Set();
                }
            }

            void Check(int end)
            {
                AssertBits(values, finished..end);
                finished = end;
            }
        });
        Assert.All(errors, Assert.Null);
    }

    [Fact]
    public void Both_ranks_fail_at_once_if_all_connections_break() =>
        Assert.All(Disturb(_wire.Cut), error => Assert.IsType<PeerLostException>(error));

    [Fact]
    public void Both_ranks_fail_at_once_if_one_connection_breaks() =>
        Assert.All(Disturb(() => _wire.Connections[5].Cut()), error => Assert.IsType<PeerLostException>(error));

    [Fact]
    [Trait("speed", "slow")]
    public void Heartbeats_on_other_connections_do_not_hide_one_that_stalls()
    {
        _timeouts = ExchangeTimeouts.Default;
        var errors = Run(communicator =>
        {
            Sum(communicator, new Operation(1, 0), Length);
            if (communicator.Rank == 0)
            {
                _wire.Connections[5].Pause();
            }

            // Each rank waits for a record that the other one never sends, so only heartbeats are sent.
            communicator.GatherRecords(new Operation(2, 0), [], rank => rank == communicator.Rank ? 0 : 1);
        });
        Assert.Mentions(Assert.IsType<PeerLostException>(errors[0]).Message, "silent", "update 2");
    }

    [Fact]
    public void The_peer_learns_of_a_cancellation_although_messages_are_dropped()
    {
        var errors = Disturb(_abort.Cancel);
        Assert.Mentions(Assert.IsType<PeerLostException>(errors[0]).Message, "left", "cancelled");
        Assert.IsType<OperationCanceledException>(errors[1]);
    }

    [Theory]
    [InlineData(4, 1, 8)]
    [InlineData(2, 8, 3)]
    [InlineData(4, 8, 1)]
    [InlineData(64, 1, 1)]
    public void A_larger_quorum_has_fewer_connections_for_each_peer(int processes, int ranksOfEach, int limit)
    {
        var addresses = Enumerable
            .Range(0, processes * ranksOfEach)
            .Select(rank => new Uri($"http://node{rank / ranksOfEach}"));
        Assert.Equal(limit, ConnectionCount.Limit(ExchangeServer.QuorumOf([.. addresses]), rank: 0));
    }

    private static void Sum(Communicator communicator, Operation operation, int length, SumProgress? progress = null)
    {
        var values = _leaves[communicator.Rank][..length];
        communicator.AllReduce<float>(
            operation,
            [(TreeNode.Leaf(communicator.Rank), values)],
            2,
            values,
            progress: progress
        );
        AssertBits(values, ..length);
    }

    private static void AssertBits(float[] sum, Range part) =>
        Assert.True(
            MemoryMarshal.AsBytes(sum.AsSpan(part)).SequenceEqual(MemoryMarshal.AsBytes(_expected.AsSpan(part)))
        );

    /// <summary>Opens all connections with one sum, and calls the fault when rank 1 is in the middle of the next.</summary>
    private Exception?[] Disturb(Action fault) =>
        Run(communicator =>
        {
            Sum(communicator, new Operation(1, 0), Length);
            Sum(communicator, new Operation(2, 0), Length, new SumProgress(FailHalfway, _ => { }));

            void FailHalfway(int needed)
            {
                if (communicator.Rank == 1 && needed == Length / 2)
                {
                    Assert.Equal(8, _wire.Connections.Count);
                    fault();
                }
            }
        });

    /// <summary>Connects both ranks, runs them, and returns their exceptions.</summary>
    private Exception?[] Run(Action<Communicator> run)
    {
        var quorum = ExchangeServer.QuorumOf([_wire.Address, _servers[1].Address]);
        return Ranks.RunThreads(2, rank =>
        {
            var abort = rank == 1 ? _abort.Token : TestContext.Current.CancellationToken;
            using var communicator = _servers[rank].Hub.Join(quorum, rank, _timeouts, abort);
            Sum(communicator, new Operation(0, 0), length: 3);
            return Record.Exception(() => run(communicator));
        });
    }
}
