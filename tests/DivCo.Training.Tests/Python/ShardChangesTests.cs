using DivCo.Collectives.Exchange;
using DivCo.Training.Children;
using DivCo.Training.Python;

namespace DivCo.Training.Tests.Python;

public sealed class ShardChangesTests
{
    [Theory]
    [InlineData(0, 0, 0, 0)]
    [InlineData(1, 0, 300, 1)]
    [InlineData(7, ShardChanges.PieceBytes + 5, 0, 2)]
    public void Every_rank_gets_the_changes_of_all_others(long first, long second, long third, int collectives)
    {
        long[] lengths = [first, second, third];
        var changes = Array.ConvertAll(lengths, length => new byte[length]);
        Array.ForEach(changes, new Random(1).NextBytes);

        var counts = Ranks.Run(lengths.Length, communicator =>
        {
            using var file = new SharedFile();
            file.Write(0, changes[communicator.Rank]);
            var count = 0;
            var offsets = ShardChanges.Exchange(file, lengths, communicator, () => new Operation(0, count++));

            var others = changes.Where((bytes, rank) => rank != communicator.Rank && bytes.Length > 0).ToList();
            Assert.Equal(others.Count, offsets.Length);
            foreach (var (expected, offset) in others.Zip(offsets))
            {
                var found = new byte[expected.Length];
                file.Read(offset, found);
                Assert.True(expected.AsSpan().SequenceEqual(found));
            }

            return count;
        });
        Assert.All(counts, count => Assert.Equal(collectives, count));
    }
}
