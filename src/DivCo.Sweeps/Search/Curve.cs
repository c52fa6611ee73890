namespace DivCo.Sweeps.Search;

/// <summary>The progress of one trial.</summary>
/// <param name="Steps">Number of steps if nothing stops the trial.</param>
/// <param name="Values">Scores at the trial's checkpoints, in order. Lower is better.</param>
public sealed record Curve(int Index, int Steps, IReadOnlyList<(int Step, double Score)> Values)
{
    /// <summary>True if the trial failed or collapsed. From then on, its score counts as the worst.</summary>
    public bool IsLost { get; init; }

    /// <summary>True if the trial is paused and may be resumed.</summary>
    public bool IsPaused { get; init; }

    /// <summary>
    /// The last step at which the trial was compared with others (its last rung). A paused trial was paused at this step.
    /// </summary>
    public int Rung { get; init; }

    /// <summary>The step before which scores are missing, because they were measured by other code. Usually 0.</summary>
    public int ValuesFrom { get; init; }

    /// <summary>Returns false if <see cref="ScoreAt"/> would return the score of a much later step, against which other trials have no chance.</summary>
    public bool IsComparableAt(int step) => step >= ValuesFrom || (IsPaused && step == Rung);

    /// <summary>
    /// Returns the score at the first checkpoint at or after a step. Null if the trial hasn't reached this step. NaN counts as the worst score.
    /// </summary>
    public double? ScoreAt(int step)
    {
        foreach (var (at, score) in Values)
        {
            if (at >= step)
            {
                return double.IsNaN(score) ? double.PositiveInfinity : score;
            }
        }

        return IsLost ? double.PositiveInfinity : null;
    }
}
