namespace DivCo.Tasks.Kernels;

/// <summary>
/// The tiles that cover a tensor along one axis. A tile has several <i>phases</i>, each of which is a few pixels at distances of the stride. Phases
/// come in groups, and those of a group start at adjacent pixels.
/// </summary>
/// <param name="Length">Number of pixels of the tensor.</param>
/// <param name="Padding">Number of pixels by which the first tile starts before the tensor.</param>
/// <param name="TileStep">Distance between two tiles.</param>
/// <param name="PhasePixels">Number of pixels of a phase.</param>
/// <param name="GroupStep">Distance between two groups.</param>
internal sealed record AxisTiling(
    int Length,
    int Padding,
    int Tiles,
    int TileStep,
    int Stride,
    int PhasePixels,
    int Groups,
    int GroupPhases,
    int GroupStep
)
{
    public int Phases => Groups * GroupPhases;

    /// <summary>Number of pixels from a tile's first one to its last one.</summary>
    public int Extent { get; } = ((Groups - 1) * GroupStep) + GroupPhases + ((PhasePixels - 1) * Stride);

    /// <summary>Number of pixels of the tensor, and of the padding that the tiles cover on both sides.</summary>
    public int PaddedLength => Math.Max(((Tiles - 1) * TileStep) + Extent, Padding + Length);

    /// <summary>True if each pixel of <see cref="PaddedLength"/> lies in exactly one tile.</summary>
    public bool IsSeamless => Extent == TileStep && Tiles * TileStep == PaddedLength;

    /// <summary>Returns the number of a map's pixels in a tile.</summary>
    public static int CountTilePixels(int taps) => taps == 1 ? 1 : 4;

    /// <param name="taps">Number of the kernel's taps that one phase serves.</param>
    public static AxisTiling ForImages(ConvolutionAxis axis, int taps)
    {
        var tile = CountTilePixels(taps);
        var groupStep = taps == 1 ? axis.Kernel : taps * axis.Stride;
        return new(
            axis.Image,
            axis.Padding,
            Tiles: Part.DivideUp(axis.Map, tile),
            TileStep: tile * axis.Stride,
            axis.Stride,
            PhasePixels: tile + taps - 1,
            Groups: Part.DivideUp(axis.Kernel, groupStep),
            GroupPhases: Math.Min(axis.Kernel, groupStep / taps),
            groupStep
        );
    }

    /// <inheritdoc cref="ForImages"/>
    public static AxisTiling ForMaps(ConvolutionAxis axis, int taps)
    {
        var tile = CountTilePixels(taps);
        return new(
            axis.Map,
            Padding: 0,
            Tiles: Part.DivideUp(axis.Map, tile),
            TileStep: tile,
            Stride: 1,
            PhasePixels: tile,
            Groups: 1,
            GroupPhases: 1,
            GroupStep: 0
        );
    }

    /// <summary>Returns the first pixel of a phase within its tile.</summary>
    public int FindPhase(int phase) => (phase / GroupPhases * GroupStep) + (phase % GroupPhases);

    /// <summary>Returns the phase that serves a tap of the kernel, and the tap's place among those of that phase.</summary>
    public (int Phase, int Place) FindTap(int tap)
    {
        var (group, rest) = Math.DivRem(tap, GroupStep);
        var (place, phase) = Math.DivRem(rest, Math.Max(Stride, GroupPhases));
        return ((group * GroupPhases) + phase, place);
    }
}
