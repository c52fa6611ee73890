namespace DivCo.Collectives.Shards;

/// <summary>
/// The assignment of shards to workers. Each rank gets a contiguous range of shards, in rank order. If the shards can't be divided evenly, the first
/// ranks get one more: with 10 shards, 4 workers get 3, 3, 2 and 2. If there are more workers than shards, the last workers get none.
/// </summary>
public static class ShardRanges
{
    /// <summary>The maximum number of shards of a trial. It limits how much a malformed message can make a rank compute.</summary>
    public const int MaxShards = 1 << 20;

    /// <summary>Returns the shards of one rank.</summary>
    /// <exception cref="ArgumentOutOfRangeException">
    /// The number of shards or workers is below 1 or above <see cref="MaxShards"/>, or the rank isn't in [0, workers).
    /// </exception>
    public static ShardRange For(int shards, int workers, int rank)
    {
        Check(shards, workers);
        ArgumentOutOfRangeException.ThrowIfNegative(rank);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(rank, workers);
        var (each, more) = Math.DivRem(shards, workers);
        return new ShardRange((rank * each) + Math.Min(rank, more), each + (rank < more ? 1 : 0));
    }

    /// <summary>Returns the rank that holds a shard: the inverse of <see cref="For"/>.</summary>
    /// <exception cref="ArgumentOutOfRangeException">
    /// The number of shards or workers is below 1 or above <see cref="MaxShards"/>, or the shard isn't in [0, shards).
    /// </exception>
    public static int OwnerOf(int shards, int workers, int shard)
    {
        Check(shards, workers);
        ArgumentOutOfRangeException.ThrowIfNegative(shard);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(shard, shards);
        var (each, more) = Math.DivRem(shards, workers);
        var inLargerRanges = more * (each + 1);
        return shard < inLargerRanges ? shard / (each + 1) : more + ((shard - inLargerRanges) / each);
    }

    private static void Check(int shards, int workers)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(shards);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(shards, MaxShards);
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(workers);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(workers, MaxShards);
    }
}
