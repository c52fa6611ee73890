namespace DivCo.Training.Export;

/// <summary>The part of a series of rows that one message carries.</summary>
/// <param name="Number">Position of the batch in the series. It selects the random numbers.</param>
/// <param name="Rows">
/// All batches of a series have equally many rows, so a sample doesn't depend on the length of the series. Copies of the last row fill the last batch.
/// </param>
/// <param name="Count">Number of rows without these copies.</param>
/// <param name="Later">The rows of the next batches, for the loaders.</param>
internal sealed record SampleBatch(
    long Number,
    IReadOnlyList<StepRow> Rows,
    int Count,
    IEnumerable<IReadOnlyList<StepRow>> Later
)
{
    /// <summary>Returns how many of the batch's rows are among the first <paramref name="rows"/> of the series.</summary>
    public int CountWithin(long rows) => (int)Math.Clamp(rows - (Number * Rows.Count), 0, Count);
}
