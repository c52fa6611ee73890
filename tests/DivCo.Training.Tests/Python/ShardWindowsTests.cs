using DivCo.Collectives.Exchange;
using DivCo.Loops;

namespace DivCo.Training.Tests.Python;

/// <summary>Tests that each of five shards finds a collective's result in its window, on any number of devices.</summary>
public sealed class ShardWindowsTests
{
    private const int Shards = 5;

    public static TheoryData<int> Devices => [1, 2, 3, 5];

    [Theory]
    [MemberData(nameof(Devices))]
    public void Each_shard_gets_the_sum_in_the_order_of_the_tree(int devices)
    {
        // In float32, a sum from left to right would lose other small terms.
        float[] terms = [1e8f, 5, -1e8f, 3, 0.25f];
        var expected = BitConverter.GetBytes(terms[0] + terms[1] + (terms[2] + terms[3]) + terms[4]);
        var parts = Array.ConvertAll(terms, BitConverter.GetBytes);
        AssertResult(devices, parts, expected, windows => windows.AddUp(sizeof(float), () => new Operation(0, 0)));
    }

    [Theory]
    [MemberData(nameof(Devices))]
    public void Each_shard_gets_the_parts_of_all_in_their_order(int devices)
    {
        byte[][] parts =
        [
            [1, 2, 3],
            [],
            [4],
            [5, 6, 7, 8, 9],
            [10, 11],
        ];
        var lengths = Array.ConvertAll(parts, part => part.Length);
        byte[] expected = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11];
        AssertResult(devices, parts, expected, windows => windows.Gather(lengths, () => new Operation(0, 0)));
    }

    private static void AssertResult(int devices, byte[][] parts, byte[] expected, Action<ShardWindows> collective)
    {
        var results = Ranks.Run(devices, communicator =>
        {
            var seat = new ShardSeat(Shards, devices == 1 ? null : communicator);
            using var windows = new ShardWindows(seat);
            foreach (var (position, file) in windows.Files.Index())
            {
                file.Write(0, parts[seat.Own.Start + position]);
            }

            collective(windows);
            return windows.Files.ConvertAll(file =>
            {
                var found = new byte[expected.Length];
                file.Read(0, found);
                return found;
            });
        });
        Assert.Equal(Enumerable.Repeat(expected, Shards), results.SelectMany(windows => windows));
    }
}
