namespace DivCo.Training.Sampling;

/// <summary>The lengths that a sampler takes along one axis, in cells.</summary>
/// <param name="Crop">The length of the training's rows.</param>
/// <param name="Multiple">Lengths and starts of tiles must be multiples of it.</param>
internal sealed record AxisRule(int Crop, int Multiple, int Least)
{
    /// <summary>True if the sampler only takes <see cref="Crop"/>.</summary>
    public bool IsFixed { get; private init; }

    /// <summary>The longest tile, unless the user names a longer one.</summary>
    public int Largest { get; init; } = int.MaxValue;

    public static AxisRule CreateFixed(int crop, int multiple) => new(crop, multiple, crop) { IsFixed = true };

    /// <summary>Rounds a length up to a multiple, and to the least one.</summary>
    public int RoundUp(int length) => Math.Max(Least, (length + Multiple - 1) / Multiple * Multiple);

    /// <summary>Rounds a length down to a multiple, but not below the least one.</summary>
    public int RoundDown(int length) => Math.Max(Least, length / Multiple * Multiple);
}
