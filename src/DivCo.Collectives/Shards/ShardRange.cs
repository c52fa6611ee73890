namespace DivCo.Collectives.Shards;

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
