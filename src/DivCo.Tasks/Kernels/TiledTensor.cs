using System.Runtime.CompilerServices;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// Moves a convolution's images or maps between their tensor [rows, H, W, C] and their points [point, tile, phase and channel].
/// </summary>
/// <remarks>
/// It takes one <i>strip</i> of tiles at a time, in two passes. The first transforms whole lines of pixels from the top down, into a buffer that
/// has the padding. The second transforms that buffer from left to right. Lines are counted through all images.
/// </remarks>
internal sealed unsafe class TiledTensor
{
    private readonly AxisTiling _down;
    private readonly AxisTiling _across;
    private readonly int _channels;
    private readonly int _lineLength;
    private readonly Transform _transform;
    private readonly Team _team;

    /// <summary>The strip between the two passes: a row for each thread, and a plane for each point from the top down.</summary>
    private readonly Planes _buffers;

    private readonly int _bufferLength;

    /// <summary>A line of the new tensor before anything is added to it.</summary>
    private readonly float* _emptyLine;

    /// <param name="bias">A value for each channel, which <see cref="Lower"/> adds. Null for none.</param>
    public TiledTensor(
        AxisTiling down,
        AxisTiling across,
        int channels,
        float* bias,
        Transform transform,
        Team team,
        Workspace workspace
    )
    {
        _down = down;
        _across = across;
        _channels = channels;
        _lineLength = across.Length * channels;
        _transform = transform;
        _team = team;

        var covered = ((across.Tiles - 1) * across.TileStep) + across.Extent;
        _bufferLength = Math.Max(covered, across.Padding + across.Length) * channels;
        _buffers = workspace.Take(transform.Points, team.Size, _bufferLength);

        _emptyLine = workspace.Take(_lineLength);
        Workspace.Clear(_emptyLine, _lineLength);
        for (var start = 0; bias != null && start < _lineLength; start += channels)
        {
            new Span<float>(bias, channels).CopyTo(new Span<float>(_emptyLine + start, channels));
        }
    }

    private int GroupLength => _across.GroupPhases * _channels;

    /// <summary>Writes the points of a block of strips.</summary>
    public void Lift(float* tensor, Part block, Planes points) =>
        _team.Divide(block, (thread, strips) =>
            LiftStrips(tensor, strips, Skip(points, strips.Start - block.Start), thread)
        );

    /// <summary>Writes a block of strips to a new tensor. The blocks must come in their order.</summary>
    public void Lower(Planes points, Part block, float* tensor) =>
        _team.Divide(block, (thread, strips) => LowerStrips(points, block, strips, tensor, thread));

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void LiftStrips(float* tensor, Part strips, Planes points, int thread)
    {
        var buffer = _buffers.From(thread, 0);
        var unpadded = buffer.From(0, _across.Padding * _channels);
        Clear(buffer);
        for (var strip = strips.Start; strip < strips.End; strip++, points = Skip(points, 1))
        {
            var image = FindImage(strip);
            for (var phase = 0; phase < _down.Phases; phase++)
            {
                var top = FindTop(strip) + _down.FindPhase(phase);
                _transform.Lift(SelectLines(tensor, top), unpadded, 1, _lineLength, FindPresent(top, image));
                for (var point = 0; point < _transform.Points; point++)
                {
                    for (var group = 0; group < _across.Groups; group++)
                    {
                        var target = SelectPoints(points, point, phase, group);
                        _transform.Lift(SelectTiles(buffer, point, group), target, _across.Tiles, GroupLength);
                    }
                }
            }
        }
    }

    /// <summary>
    /// Writes the lines from the top of a thread's first strip to the top of the next thread's. Strips overlap, so it also lowers the earlier strips
    /// that reach into these lines. Each pixel thus gets its terms in the same order, whichever thread has it.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void LowerStrips(Planes points, Part block, Part own, float* tensor, int thread)
    {
        var start = FindFirstLine(own.Start);
        var end = own.End == block.End ? FindEndLine(own.End - 1) : FindFirstLine(own.End);
        var first = own.Start;
        while (first > block.Start && FindEndLine(first - 1) > start)
        {
            first--;
        }

        var filled = Math.Max(start, block.Start == 0 ? 0 : FindEndLine(block.Start - 1));
        for (var strip = first; strip < own.End; strip++)
        {
            for (var reached = Math.Min(end, FindEndLine(strip)); filled < reached; filled++)
            {
                var line = new Span<float>(SelectLines(tensor, filled).Start, _lineLength);
                new Span<float>(_emptyLine, _lineLength).CopyTo(line);
            }

            var image = FindImage(strip);
            var top = Math.Max(start, image.Start);
            var lines = new Part(top, Math.Min(end, image.End) - top);
            LowerStrip(Skip(points, strip - block.Start), strip, tensor, lines, _buffers.From(thread, 0));
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void LowerStrip(Planes points, int strip, float* tensor, Part lines, Planes buffer)
    {
        // Tiles that neither overlap nor leave gaps overwrite the whole buffer.
        var adds = _across.Extent != _across.TileStep || _across.Tiles * _across.TileStep * _channels < _bufferLength;
        var unpadded = buffer.From(0, _across.Padding * _channels);
        for (var phase = 0; phase < _down.Phases; phase++)
        {
            if (adds)
            {
                Clear(buffer);
            }

            for (var point = 0; point < _transform.Points; point++)
            {
                for (var group = 0; group < _across.Groups; group++)
                {
                    var source = SelectPoints(points, point, phase, group);
                    _transform.Lower(source, SelectTiles(buffer, point, group), _across.Tiles, GroupLength, adds);
                }
            }

            var top = FindTop(strip) + _down.FindPhase(phase);
            _transform.Lower(unpadded, SelectLines(tensor, top), 1, _lineLength, adds: true, FindPresent(top, lines));
        }
    }

    private void Clear(Planes buffer)
    {
        for (var point = 0; point < _transform.Points; point++)
        {
            Workspace.Clear(buffer.Pick(point).Start, _bufferLength);
        }
    }

    private Planes Skip(Planes points, int strips) => points.From(strips * _across.Tiles, 0);

    /// <summary>Returns the lines of a phase as planes. Some may lie outside the tensor.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Planes SelectLines(float* tensor, nint top) =>
        new(tensor + (top * _lineLength), (nint)_down.Stride * _lineLength, 0);

    /// <summary>Returns one line of the buffer, with a row for each tile, and a plane for each pixel of a phase.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Planes SelectTiles(Planes buffer, int point, int group) =>
        new(
            buffer.Pick(point).Start + (group * _across.GroupStep * _channels),
            _across.Stride * _channels,
            _across.TileStep * _channels
        );

    /// <summary>Returns a row of points, from the first value of a group of phases on.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Planes SelectPoints(Planes points, int row, int phase, int group) =>
        points.Pick(row * _transform.Points).From(0, ((phase * _across.Groups) + group) * GroupLength);

    /// <summary>Returns a bit for each line of a phase that is among the given lines.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int FindPresent(int top, Part lines)
    {
        var present = 0;
        for (var pixel = 0; pixel < _down.PhasePixels; pixel++)
        {
            var line = top + (pixel * _down.Stride);
            present |= line >= lines.Start && line < lines.End ? 1 << pixel : 0;
        }

        return present;
    }

    /// <summary>Returns the lines of a strip's image.</summary>
    private Part FindImage(int strip) => new(strip / _down.Tiles * _down.Length, _down.Length);

    /// <summary>Returns the line at which a strip starts. With padding, that's before its image.</summary>
    private int FindTop(int strip) => FindImage(strip).Start + (strip % _down.Tiles * _down.TileStep) - _down.Padding;

    private int FindFirstLine(int strip) => Math.Clamp(FindTop(strip), FindImage(strip).Start, FindImage(strip).End);

    /// <summary>Returns the end of the lines that a strip touches, and of the gap behind them.</summary>
    private int FindEndLine(int strip)
    {
        var image = FindImage(strip);
        var isLast = (strip + 1) % _down.Tiles == 0;
        var end = FindTop(strip) + Math.Max(_down.Extent, _down.TileStep);
        return isLast ? image.End : Math.Clamp(end, image.Start, image.End);
    }
}
