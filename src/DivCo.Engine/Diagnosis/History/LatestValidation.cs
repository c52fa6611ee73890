namespace DivCo.Engine.Diagnosis;

/// <summary>The latest of the validations that are part of a loop's training.</summary>
/// <param name="Step">Number of completed steps before it.</param>
/// <param name="Gap">Number of steps since the validation before it, or since the start.</param>
/// <param name="Metrics">Values by metric name. They can be NaN or infinite.</param>
public sealed record LatestValidation(int Step, int Gap, IReadOnlyDictionary<string, double> Metrics)
{
    /// <summary>The metrics that only earlier validations have returned.</summary>
    public IReadOnlyList<string> EarlierNames { get; init; } = [];

    /// <summary>For each returned name that the training has too, the one in <see cref="Metrics"/>.</summary>
    public IReadOnlyDictionary<string, string> Renamed { get; init; } = new Dictionary<string, string>();
}
