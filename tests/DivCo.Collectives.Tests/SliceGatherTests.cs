using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives.Tests;

public sealed class SliceGatherTests
{
    [Fact]
    public void Every_rank_gets_the_rows_of_the_slices_it_shares()
    {
        for (var data = 1; data <= 4; data++)
        {
            for (var negatives = 1; negatives <= 4; negatives++)
            {
                var grid = new ShardGrid(data, negatives);
                for (var size = 1; size <= grid.Count + 1; size++)
                {
                    var all = Ranks.Run(size, communicator => Gather(communicator, grid, LengthOf(grid)));
                    for (var rank = 0; rank < size; rank++)
                    {
                        var own = ShardRanges.For(grid.Count, size, rank);
                        var slices = Enumerable.Range(own.Start, own.Count).Select(grid.SliceOf).Distinct();
                        Assert.Equal(
                            slices.SelectMany(d => Enumerable.Range(grid.Slice(d).Start, negatives)).Order(),
                            all[rank].Keys.Order()
                        );
                        Assert.All(all[rank], rows =>
                            Assert.Equal(RowsOf(rows.Key, LengthOf(grid)(rows.Key)), rows.Value)
                        );
                    }
                }
            }
        }
    }

    [Fact]
    public void Rows_longer_than_a_message_travel_in_pieces()
    {
        var grid = new ShardGrid(1, 3);
        var all = Ranks.Run(3, communicator => Gather(communicator, grid, shard => 65_536 * shard + shard));
        Assert.All(all, rows => Assert.All(rows, r => Assert.Equal(RowsOf(r.Key, (65_536 * r.Key) + r.Key), r.Value)));
    }

    [Fact]
    public void Wrong_rows_are_named()
    {
        using var communicator = new ExchangeHub().Join(
            Ranks.LocalQuorum(2),
            0,
            ExchangeTimeouts.Default,
            CancellationToken.None
        );
        var grid = new ShardGrid(1, 2);
        var wrongShard = new Dictionary<int, float[]> { [1] = [0] };
        Assert.Contains(
            "in buffer 0",
            Assert.Throws<ArgumentException>(() => communicator.GatherSlices(default, grid, wrongShard, _ => 1)).Message
        );
        var wrongLength = new Dictionary<int, float[]> { [0] = [0, 0] };
        Assert.Contains(
            "expected 1 elements",
            Assert
                .Throws<ArgumentException>(() => communicator.GatherSlices(default, grid, wrongLength, _ => 1))
                .Message
        );
    }

    private static Func<int, int> LengthOf(ShardGrid grid) => shard => grid.NegativeOf(shard) == 0 ? 5 : 3;

    private static float[] RowsOf(int shard, int length) =>
        [.. Enumerable.Range(0, length).Select(i => (shard * 1000) + (i * 0.5f))];

    private static IReadOnlyDictionary<int, float[]> Gather(
        Communicator communicator,
        ShardGrid grid,
        Func<int, int> lengthOf
    ) => communicator.GatherSlices(new Operation(0, 0), grid, OwnRows(communicator, grid, lengthOf), lengthOf);

    private static Dictionary<int, float[]> OwnRows(Communicator communicator, ShardGrid grid, Func<int, int> lengthOf)
    {
        var own = ShardRanges.For(grid.Count, communicator.Size, communicator.Rank);
        return Enumerable
            .Range(own.Start, own.Count)
            .ToDictionary(shard => shard, shard => RowsOf(shard, lengthOf(shard)));
    }
}
