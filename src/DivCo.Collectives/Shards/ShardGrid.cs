namespace DivCo.Collectives.Shards;

/// <summary>
/// The division of an update (one optimizer step) into shards that workers compute. The batch is divided into <paramref name="Data"/> slices, and the
/// contrastive negatives of each slice into <paramref name="Negatives"/> shards. Shard k of slice d has index d * Negatives + k, so the shards of a
/// slice are contiguous.
/// </summary>
/// <param name="Data">Number of slices of the batch (V).</param>
/// <param name="Negatives">Number of shards per slice (K).</param>
public readonly record struct ShardGrid(int Data, int Negatives)
{
    /// <summary>Number of all shards: V * K.</summary>
    public int Count => checked(Data * Negatives);

    public int SliceOf(int shard) => shard / Negatives;

    /// <summary>
    /// Returns the index k of a shard within its slice. Shard k = 0 holds the queries of the slice; the others hold only negatives.
    /// </summary>
    public int NegativeOf(int shard) => shard % Negatives;

    public ShardRange Slice(int slice) => new(slice * Negatives, Negatives);
}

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

/// <summary>A contiguous range of shard indices: <paramref name="Start"/>, ..., <c>End - 1</c>. May be empty.</summary>
/// <param name="Start">The first shard.</param>
/// <param name="Count">Number of shards.</param>
public readonly record struct ShardRange(int Start, int Count)
{
    /// <summary>Index of the last shard plus 1.</summary>
    public int End => Start + Count;

    public bool Contains(int shard) => shard >= Start && shard < End;

    public override string ToString() => Count == 0 ? "no shards" : $"shards {Start} to {End - 1}";
}
