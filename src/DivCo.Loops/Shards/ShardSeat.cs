using DivCo.Collectives;
using DivCo.Collectives.Shards;

namespace DivCo.Loops;

/// <summary>The shards of a loop that run on one device, and its connection to the devices with the others.</summary>
/// <param name="Shards">Number of all shards.</param>
/// <param name="Communicator">Null if this device has them all.</param>
internal sealed record ShardSeat(int Shards, Communicator? Communicator)
{
    public int Rank => Communicator?.Rank ?? 0;

    public int Ranks => Communicator?.Size ?? 1;

    public ShardRange Own => GetRange(Rank);

    public ShardRange GetRange(int rank) => ShardRanges.For(Shards, Ranks, rank);
}
