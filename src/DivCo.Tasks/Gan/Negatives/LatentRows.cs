using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The order of a shard's latents and of everything computed from them, with one row for each latent. First come the queries, then the positives, the
/// first negative of each sample, the second negative of each sample and so on, and finally the second codes. If negatives are split over several
/// shards, the additional shards hold only negatives.
/// </summary>
/// <param name="Samples">Number of samples in the slice of the batch.</param>
/// <param name="Contrasted">Number of samples that have a positive and negatives. They are the first samples of the slice.</param>
/// <param name="Negatives">Number of negatives in this shard for each sample that has a positive.</param>
/// <param name="HoldsQueries">True if the shard holds queries and positives. The same shard computes all per-sample loss terms.</param>
internal sealed record LatentRows(int Samples, int Contrasted, int Negatives, bool HoldsQueries, SecondCode Second)
{
    public bool HasSecondCodes => Second != SecondCode.None;

    /// <summary>Number of latents in the shard.</summary>
    public int Count => Others + (HoldsQueries ? Samples : 0) + (HasSecondCodes ? Samples : 0);

    /// <summary>Number of rows that the contrastive term compares.</summary>
    public int ContrastCount => Others + (HoldsQueries ? Contrasted : 0);

    /// <summary>Number of positives and negatives.</summary>
    private int Others => Contrasted * (Negatives + (HoldsQueries ? 1 : 0));

    /// <summary>Repeats per-sample values, such as conditions, so that each latent has the value of its sample.</summary>
    /// <param name="samples">[<see cref="Samples"/>, ...].</param>
    /// <returns>[<see cref="Count"/>, ...].</returns>
    public Tensor Expand(Tensor samples)
    {
        if (Contrasted == 0 || Contrasted == Samples)
        {
            return Repeat(samples, Count / Samples);
        }

        var others = Repeat(samples.narrow(0, 0, Contrasted), Others / Contrasted);
        return HoldsQueries ? cat(HasSecondCodes ? [samples, others, samples] : [samples, others]) : others;
    }

    public Tensor Queries(Tensor rows) => rows.narrow(0, 0, Samples);

    /// <summary>Selects the rows of the queries (code 0) or of the second codes (code 1), which must exist.</summary>
    public Tensor Code(Tensor rows, int code) => rows.narrow(0, code * (Count - Samples), Samples);

    /// <summary>Selects the rows that discriminators see: the rows of the queries and then, if they judge them, those of the second codes.</summary>
    public Tensor DiscriminatorRows(Tensor rows)
    {
        if (Second != SecondCode.Judged)
        {
            return Queries(rows);
        }

        return Count == 2 * Samples ? rows : cat([Queries(rows), Code(rows, 1)]);
    }

    /// <summary>
    /// Selects the rows that the contrastive term compares: queries, positives, first negatives, second negatives and so on. Queries without a
    /// positive and negatives are left out.
    /// </summary>
    public Tensor Contrast(Tensor rows)
    {
        if (!HoldsQueries || Contrasted == Samples)
        {
            return ContrastCount == Count ? rows : rows.narrow(0, 0, ContrastCount);
        }

        return cat([rows.narrow(0, 0, Contrasted), rows.narrow(0, Samples, Others)]);
    }

    /// <summary>Repeats per-sample values so that each of a number of rows has the value of its sample.</summary>
    /// <param name="order">Order of the rows. Null if there is one for each sample, or several such groups one after the other.</param>
    public static Tensor Expand(Tensor samples, long rows, LatentRows? order) =>
        order?.Expand(samples) ?? Repeat(samples, rows / samples.Shape[0]);

    /// <summary>Repeats all rows as a block: 1, 2, 1, 2. Returns the same tensor if <paramref name="times"/> is 1.</summary>
    public static Tensor Repeat(Tensor rows, long times) => times == 1 ? rows : Layers.Repeat(rows, times);
}
