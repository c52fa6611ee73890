namespace DivCo.Training.Sampling;

/// <summary>A user's choice of tiles, in values of the smallest input. Each list has one number for all axes, one for each, or none for the default.</summary>
/// <param name="Overlap">The margin at each inner edge of a tile whose results are discarded.</param>
public sealed record TileOptions(IReadOnlyList<int> Size, IReadOnlyList<int> Overlap)
{
    public static TileOptions Default { get; } = new([], []);
}
