namespace DivCo.Sweeps.Search;

/// <summary>The information that a search method has when it chooses a trial.</summary>
/// <param name="Seed">Seed of the sweep.</param>
/// <param name="Index">Index of the new trial.</param>
/// <param name="Finished">Trials with a result, sorted by index.</param>
/// <param name="Running">Trials without a result yet, sorted by index.</param>
public sealed record SearchResults(ulong Seed, int Index, IReadOnlyList<Result> Finished, IReadOnlyList<Result> Running)
{
    /// <summary>Factor that converts a score to the value of the metric: -1 if higher values are better, otherwise 1.</summary>
    public double Sign { get; init; } = 1;

    /// <summary>
    /// Number of the first combination of values that no trial has yet. If it's null, method: grid uses the trial's index instead.
    /// </summary>
    public long? Combination { get; init; }
}
