namespace DivCo.Training.Sampling;

/// <summary>The settings for a series of samples.</summary>
/// <param name="Series">Distinguishes the series of one seed. A Python step's random numbers depend on it, and on the position in the series.</param>
internal sealed record SampleRequest(ulong Seed, int Series)
{
    /// <summary>The series of pictures and of <c>divco generate</c>. Its random samples don't depend on how many follow them.</summary>
    public const int Shown = 0;

    /// <summary>The series of the default metric.</summary>
    public const int Judged = 1;

    /// <summary>The series of the metrics in <c>trial.metrics</c>.</summary>
    public const int OwnMetrics = 3;

    /// <summary>The series of an evaluation's first call. Each further call has the next one.</summary>
    public const int FirstEvaluated = 4;

    /// <summary>Names of the tensors to return. Null for all outputs.</summary>
    public IReadOnlyList<string>? Names { get; init; }

    /// <summary>Number of draws of the series that come before the given ones.</summary>
    public int Skipped { get; init; }

    /// <summary>The position of the first draw in its series, for whole rows and tiles. Nothing fills their batches. Null for other rows.</summary>
    public long? Position { get; init; }
}
