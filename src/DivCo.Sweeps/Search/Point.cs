namespace DivCo.Sweeps.Search;

/// <summary>
/// Position of a trial in a search space, with a coordinate for each dimension. The coordinate is NaN if the trial doesn't use the parameter.
/// </summary>
public sealed record Point(IReadOnlyList<double> Coordinates)
{
    /// <summary>Returns true if the trials of both points would be the same.</summary>
    public bool Equals(Point? other) => other is not null && Coordinates.SequenceEqual(other.Coordinates);

    public override int GetHashCode() => Coordinates.Aggregate(0, HashCode.Combine);

    internal bool Uses(int dimension) => !double.IsNaN(Coordinates[dimension]);
}
