namespace DivCo.Sweeps.Settings;

/// <summary>The way in which the contrastive losses of all queries are combined into one loss.</summary>
public enum Reduction
{
    /// <summary>
    /// The sum divided by the number of queries in the whole batch, so that the term's weight has the same effect at any batch size and shard count.
    /// </summary>
    Mean,

    Sum,
}
