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
