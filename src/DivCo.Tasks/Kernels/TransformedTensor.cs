using System.Runtime.CompilerServices;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// A tensor of Winograd's method. It lifts a strip in two passes. The first transforms whole lines of pixels from the top down, into a buffer that
/// has the padding. The second transforms that buffer from left to right.
/// </summary>
internal sealed unsafe class TransformedTensor : TiledTensor
{
    private readonly Transform _transform;
    private readonly int _side;

    /// <summary>The strip between the two passes: a row for each thread, and a plane for each point from the top down.</summary>
    private readonly Planes _buffers;

    /// <inheritdoc/>
    public TransformedTensor(Tiling tiling, float* bias, Transform transform, Team team, Workspace workspace)
        : base(tiling, bias, team, workspace)
    {
        _transform = transform;
        _side = transform.Points;
        _buffers = workspace.Take(_side, team.Size, PaddedLength + Workspace.Line);
    }

    protected override Planes SelectBuffer(int thread) => _buffers.From(thread, 0);

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    protected override void Clear(Planes buffer)
    {
        for (var point = 0; point < _side; point++)
        {
            Workspace.Clear(buffer.Pick(point).Start, PaddedLength);
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    protected override void LiftStrip(float* tensor, Strip strip, Planes points, Planes buffer)
    {
        var unpadded = buffer.From(0, Across.Padding * Channels);
        for (var phase = 0; phase < Down.Phases; phase++)
        {
            var top = strip.Top + Down.FindPhase(phase);
            _transform.Lift(SelectLines(tensor, top), unpadded, 1, LineLength, FindPresent(top, strip.Lines));
            for (var point = 0; point < _side; point++)
            {
                for (var group = 0; group < Across.Groups; group++)
                {
                    var target = SelectPoints(points, point, phase, group);
                    _transform.Lift(SelectTiles(buffer, point, group), target, Across.Tiles, GroupLength);
                }
            }
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    protected override void LowerStrip(Planes points, Strip strip, float* tensor, Planes buffer)
    {
        // Tiles that neither overlap nor leave gaps overwrite the whole buffer.
        var adds = !Across.IsSeamless;
        var unpadded = buffer.From(0, Across.Padding * Channels);
        for (var phase = 0; phase < Down.Phases; phase++)
        {
            if (adds)
            {
                Clear(buffer);
            }

            for (var point = 0; point < _side; point++)
            {
                for (var group = 0; group < Across.Groups; group++)
                {
                    var source = SelectPoints(points, point, phase, group);
                    _transform.Lower(source, SelectTiles(buffer, point, group), Across.Tiles, GroupLength, adds);
                }
            }

            var top = strip.Top + Down.FindPhase(phase);
            var present = FindPresent(top, strip.Lines);
            _transform.Lower(unpadded, SelectLines(tensor, top), 1, LineLength, adds: true, present);
        }
    }

    /// <summary>Returns the lines of a phase as planes. Some may lie outside the tensor.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Planes SelectLines(float* tensor, nint top) =>
        new(tensor + (top * LineLength), (nint)Down.Stride * LineLength, 0);

    /// <summary>Returns one line of the buffer, with a row for each tile, and a plane for each pixel of a phase.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Planes SelectTiles(Planes buffer, int point, int group) =>
        new(
            buffer.Pick(point).Start + (group * Across.GroupStep * Channels),
            Across.Stride * Channels,
            Across.TileStep * Channels
        );

    /// <summary>Returns a row of points, from the first value of a group of phases on.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Planes SelectPoints(Planes points, int row, int phase, int group) =>
        points.Pick(row * _side).From(0, ((phase * Across.Groups) + group) * GroupLength);

    /// <summary>Returns a bit for each line of a phase that is among the given lines.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int FindPresent(int top, Part lines)
    {
        var present = 0;
        for (var pixel = 0; pixel < Down.PhasePixels; pixel++)
        {
            present |= lines.Contains(top + (pixel * Down.Stride)) ? 1 << pixel : 0;
        }

        return present;
    }
}
