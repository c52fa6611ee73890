namespace DivCo.Tasks.Kernels;

/// <summary>
/// The method and the block sizes of a convolution. They follow from its shape alone, and never from the processor or its caches, because they
/// determine the order of the sums.
/// </summary>
internal sealed class ConvolutionPlan
{
    /// <summary>Number of values that stay in the second cache of current processors, beside a little other data.</summary>
    public const int CachedValues = 96 << 10;

    // The costs of lifting or lowering one value, in multiplications.
    private const int PixelCost = 8;
    private const int WeightCost = 10;

    // The tiles of a block: enough to pay for reading small weights, or for lifting large ones. More would push the points out of the third cache.
    private const int FewTiles = 24;
    private const int ManyTiles = 144;

    /// <param name="taps">Number of taps along each axis that one phase serves: 1 for the direct method, 2 for F(4, 2), or 3 for F(4, 3).</param>
    public ConvolutionPlan(ConvolutionShape shape, int taps)
    {
        Shape = shape;
        Taps = taps;
        Down = AxisTiling.ForImages(shape.Down, taps);
        Across = AxisTiling.ForImages(shape.Across, taps);
        Maps = new(AxisTiling.ForMaps(shape.Down, taps), AxisTiling.ForMaps(shape.Across, taps), shape.Maps);
    }

    public ConvolutionShape Shape { get; }

    public int Taps { get; }

    /// <summary>The tiles of the images, from the top down.</summary>
    public AxisTiling Down { get; }

    /// <summary>The tiles of the images, from left to right.</summary>
    public AxisTiling Across { get; }

    public Tiling Images => new(Down, Across, Shape.Channels);

    public Tiling Maps { get; }

    /// <summary>Number of points of a tile. Each has its own matrix product.</summary>
    public int Points => Down.PhasePixels * Across.PhasePixels;

    /// <summary>Number of values that a tile of the images has at each point: a value for each phase and channel.</summary>
    public int Inputs => Images.Values;

    /// <summary>Number of rows of tiles in all images.</summary>
    public int Strips => Shape.Rows * Down.Tiles;

    /// <summary>
    /// True if the weights are lifted once, and their gradient is lowered once. Larger weights are lifted for each block of tiles, in pieces that
    /// stay in the cache. That's faster than reading their four to six times larger points from memory.
    /// </summary>
    public bool KeepsWeights => Taps == 1 || HasSmallWeights;

    /// <summary>An estimate of the time, in multiplications.</summary>
    public long Cost
    {
        get
        {
            var tiles = (long)Strips * Across.Tiles;
            var group = Part.RoundUp(Across.GroupPhases * Shape.Channels, Workspace.Line);
            var moved = (Down.Phases * Across.Groups * group) + Part.RoundUp(Shape.Maps, Workspace.Line);
            return (LiftedWeights * (tiles + WeightCost)) + (tiles * Points * moved * PixelCost);
        }
    }

    private bool HasSmallWeights => LiftedWeights <= 2 * CachedValues;

    private long LiftedWeights =>
        (long)Points * Part.RoundUp(Inputs, Workspace.Line) * Part.RoundUp(Shape.Maps, Workspace.Line);

    /// <summary>Returns the cheapest plan.</summary>
    public static ConvolutionPlan For(ConvolutionShape shape)
    {
        ConvolutionPlan[] plans = [new(shape, 1), new(shape, 2), new(shape, 3)];
        return plans.MinBy(plan => plan.Cost)!;
    }

    /// <summary>Cuts the strips into the blocks that are lifted, multiplied and lowered together.</summary>
    /// <param name="threads">Only matters if the weights are kept, because then no sum ends with a block.</param>
    public Part[] CutIntoBlocks(int threads)
    {
        var cachedTiles = Math.Max(FewTiles, CachedValues / (Points * (Inputs + Shape.Maps)));
        var tiles = HasSmallWeights ? cachedTiles : ManyTiles;
        var strips = Part.DivideUp(tiles, Across.Tiles);
        return Part.All(Strips).Cut(KeepsWeights ? threads * strips : strips);
    }
}
