namespace DivCo.Tasks.Kernels;

/// <summary>
/// Computes a convolution, its transpose and the gradient of its weights. Block by block, it lifts the given tensors to points, multiplies a pair of
/// matrices for each point, and lowers the products. ARCHITECTURE.md has the mathematics.
/// </summary>
internal static unsafe class TiledConvolution<T>
    where T : unmanaged, ILanes<T>
{
    public static void Run(ConvolutionPlan plan, ConvolutionTensors tensors, Team team)
    {
        using var workspace = new Workspace();
        team = team.For(plan.Cost / 256);
        var blocks = plan.CutIntoBlocks(team.Size);
        var mostTiles = blocks[0].Count * plan.Across.Tiles;
        var transforms = Winograd<T>.For(plan.Taps);
        var toImages = tensors.NewImages != null;
        var toMaps = tensors.NewMaps != null;
        var toWeights = tensors.NewWeights != null;

        var images = CreateTensor(plan.Images, toImages ? tensors.Bias : null, transforms?.Images);
        var maps = CreateTensor(plan.Maps, toMaps ? tensors.Bias : null, transforms?.Maps);
        var imagePoints = TakePoints(plan.Images);
        var mapPoints = TakePoints(plan.Maps);
        var ofWeights = toWeights ? CreateProducts(Operand.Weights, tensors.NewWeights) : null;
        var ofImages = toImages ? CreateProducts(Operand.Images, tensors.Weights) : null;
        var ofMaps = toMaps ? CreateProducts(Operand.Maps, tensors.Weights) : null;

        foreach (var strips in blocks)
        {
            if (toMaps || toWeights)
            {
                images.Lift(tensors.Images, strips, imagePoints);
            }

            if (toImages || toWeights)
            {
                maps.Lift(tensors.Maps, strips, mapPoints);
            }

            // The weights come first, because the other products overwrite one of their factors.
            var tiles = strips.Count * plan.Across.Tiles;
            var block = new PointBlock(imagePoints, mapPoints, tiles, strips.Start == 0, strips.End == plan.Strips);
            ofWeights?.Run(block);
            if (ofImages is not null)
            {
                ofImages.Run(block);
                images.Lower(imagePoints, strips, tensors.NewImages);
            }

            if (ofMaps is not null)
            {
                ofMaps.Run(block);
                maps.Lower(mapPoints, strips, tensors.NewMaps);
            }
        }

        TiledTensor CreateTensor(Tiling tiling, float* bias, Transform? transform) =>
            transform is null
                ? new UnfoldedTensor<T>(tiling, bias, team, workspace)
                : new TransformedTensor(tiling, bias, transform, team, workspace);

        WeightProducts<T> CreateProducts(Operand result, float* weights) =>
            new(plan, result, weights, mostTiles, hasOneBlock: blocks.Length == 1, team, workspace);

        Planes TakePoints(Tiling tiling)
        {
            // Products compute with whole vectors. Leftovers behind a row could be subnormal numbers, with which some processors are slow.
            var points = workspace.Take(plan.Points, mostTiles, tiling.MeasureRow(T.Count));
            if (tiling.Values % T.Count != 0)
            {
                Workspace.Clear(points.Start, plan.Points * points.Plane);
            }

            return points;
        }
    }
}
