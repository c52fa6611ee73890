namespace DivCo.Tasks.Kernels;

/// <summary>The tensor of a convolution that a product computes from the two others.</summary>
internal enum Operand
{
    Images,
    Maps,
    Weights,
}

/// <summary>The points of a block of tiles: [point, tile, input] for the images, and [point, tile, map] for the maps.</summary>
internal readonly record struct PointBlock(Planes Images, Planes Maps, int Tiles, bool IsFirst, bool IsLast);

/// <summary>
/// Computes one of a convolution's three matrix products for each point, block by block. It moves the weights to or from their points on the way, in
/// pieces that stay in the cache: a <i>slab</i> of maps is sorted at a time, and a <i>panel</i> of its columns is lifted, a few rows at a time.
/// </summary>
internal sealed unsafe class WeightProducts<T>
    where T : unmanaged, ILanes<T>
{
    private readonly ConvolutionPlan _plan;
    private readonly Operand _result;
    private readonly float* _weights;
    private readonly Team _team;
    private readonly Part[] _slabs;
    private readonly WeightMatrices _matrices;
    private readonly int _pieceRows;
    private readonly int _panelColumns;

    /// <summary>Null for the direct method.</summary>
    private readonly WeightPoints? _lifting;

    /// <summary>The points of a whole slab if the plan keeps them. Otherwise, those of one piece for each thread.</summary>
    private readonly Planes _points;

    /// <param name="weights">The weights to read, or those to write.</param>
    /// <param name="tiles">The largest number of tiles in a block.</param>
    /// <param name="hasOneBlock">True if there is only one block, so that the weights needn't stay sorted.</param>
    public WeightProducts(
        ConvolutionPlan plan,
        Operand result,
        float* weights,
        int tiles,
        bool hasOneBlock,
        Team team,
        Workspace workspace
    )
    {
        _plan = plan;
        _result = result;
        _weights = weights;
        _team = team;

        // With many tiles, reading their points again for each piece would cost more than a larger piece. But each thread needs a panel.
        var maps = Part.All(plan.Shape.Maps);
        var hasManyTiles = tiles > 32;
        _pieceRows = hasManyTiles ? 128 : 32;
        _panelColumns = hasManyTiles && Measure(maps).Columns >= team.Size * 128 ? 128 : 64;

        var cachedMaps = ConvolutionPlan.CachedValues / (plan.Taps * plan.Taps * plan.Inputs);
        var leastMaps = result == Operand.Maps ? team.Size * _panelColumns : _pieceRows;
        var slabMaps = Part.RoundUp(Math.Max(cachedMaps, leastMaps), Workspace.Line);
        _slabs = hasOneBlock ? maps.Cut(slabMaps, Workspace.Line) : [maps];

        _matrices = new(plan, _slabs[0].Count, hasMapsAcross: result == Operand.Maps, team, workspace);
        _lifting = Winograd<T>.For(plan.Taps) is { } method
            ? new(_matrices.Taps, method.Weights, team.Size, workspace)
            : null;
        var (rows, columns) = Measure(_slabs[0]);
        _points = (plan.Taps, plan.KeepsWeights) switch
        {
            (1, _) => _matrices.Taps,
            (_, true) => workspace.Take(plan.Points, rows, columns),
            _ => workspace.Take(team.Size * plan.Points, _pieceRows, _panelColumns),
        };
    }

    public void Run(PointBlock block)
    {
        foreach (var slab in _slabs)
        {
            var ofSlab = block with { Maps = block.Maps.From(0, slab.Start) };
            if (_result != Operand.Weights && block.IsFirst)
            {
                _matrices.Read(_weights, slab);
                MoveKeptPoints(slab);
            }

            RunPanels(ofSlab, slab);
            if (_result == Operand.Weights && block.IsLast)
            {
                MoveKeptPoints(slab);
                _matrices.Write(_weights, slab);
            }
        }
    }

    /// <summary>Returns the size of the weights' matrices.</summary>
    private (int Rows, int Columns) Measure(Part slab) =>
        _result == Operand.Maps ? (_plan.Inputs, slab.Count) : (slab.Count, _plan.Inputs);

    private void MoveKeptPoints(Part slab)
    {
        if (_lifting is null || !_plan.KeepsWeights)
        {
            return;
        }

        var (rows, columns) = Measure(slab);
        foreach (var panel in Part.All(columns).Cut(_panelColumns, Workspace.Line))
        {
            var points = _points.From(0, panel.Start);
            if (_result == Operand.Weights)
            {
                _lifting.Lower(points, Part.All(rows), panel, adds: false, thread: 0);
            }
            else
            {
                _lifting.Lift(Part.All(rows), panel, points, thread: 0);
            }
        }
    }

    /// <summary>Divides the results among the threads: by panels, and also by rows where that costs nothing or there are too few panels.</summary>
    private void RunPanels(PointBlock block, Part slab)
    {
        var (rows, columns) = Measure(slab);
        var panels = Part.All(columns).Cut(_panelColumns, Workspace.Line);
        var repeatsLifting = _result != Operand.Weights && !_plan.KeepsWeights;
        var shares = repeatsLifting && panels.Length % _team.Size == 0 ? 1 : _team.Size;
        var continuesSums = _result == Operand.Images && slab.Start > 0;
        var results = Part.All(_result == Operand.Weights ? rows : block.Tiles);
        _team.Divide(Part.All(shares * panels.Length), (thread, jobs) =>
        {
            for (var job = jobs.Start; job < jobs.End; job++)
            {
                var own = results.Share(job / panels.Length, shares);
                var panel = panels[job % panels.Length];
                if (_result == Operand.Weights)
                {
                    ComputeWeights(block, own, panel, thread);
                }
                else
                {
                    ComputePixels(block, own, Part.All(rows), panel, continuesSums, thread);
                }
            }
        });
    }

    private void ComputePixels(PointBlock block, Part tiles, Part depth, Part panel, bool adds, int thread)
    {
        var (source, target) = _result == Operand.Maps ? (block.Images, block.Maps) : (block.Maps, block.Images);
        foreach (var piece in CutIntoPieces(depth))
        {
            var weights = SelectPoints(piece, panel, thread);
            if (!_plan.KeepsWeights)
            {
                _lifting!.Lift(piece, panel, weights, thread);
            }

            MatrixProduct<T>.Run(
                _plan.Points,
                source.From(tiles.Start, piece.Start),
                isTransposed: false,
                weights,
                target.From(tiles.Start, panel.Start),
                new(tiles.Count, panel.Count, piece.Count),
                adds || piece.Start > 0
            );
        }
    }

    private void ComputeWeights(PointBlock block, Part maps, Part panel, int thread)
    {
        foreach (var piece in CutIntoPieces(maps))
        {
            var weights = SelectPoints(piece, panel, thread);
            MatrixProduct<T>.Run(
                _plan.Points,
                block.Maps.From(0, piece.Start),
                isTransposed: true,
                block.Images.From(0, panel.Start),
                weights,
                new(piece.Count, panel.Count, block.Tiles),
                adds: _plan.KeepsWeights && !block.IsFirst
            );
            if (!_plan.KeepsWeights)
            {
                _lifting!.Lower(weights, piece, panel, adds: !block.IsFirst, thread);
            }
        }
    }

    private Part[] CutIntoPieces(Part rows) => _plan.KeepsWeights ? [rows] : rows.Cut(_pieceRows, Workspace.Line);

    private Planes SelectPoints(Part piece, Part panel, int thread) =>
        _plan.KeepsWeights ? _points.From(piece.Start, panel.Start) : _points.Pick(thread * _plan.Points);
}
