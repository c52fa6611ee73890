using System.Runtime.CompilerServices;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// Moves a convolution's images or maps between their tensor [rows, H, W, C] and their points [point, tile, phase and channel].
/// </summary>
/// <remarks>
/// It divides the <i>strips</i> of tiles among the threads, and a subclass moves one strip at a time. Lines are counted through all images.
/// </remarks>
internal abstract unsafe class TiledTensor
{
    private readonly Team _team;

    /// <summary>A line of the new tensor before anything is added to it.</summary>
    private readonly float* _emptyLine;

    /// <param name="bias">A value for each channel, which <see cref="Lower"/> adds. Null for none.</param>
    protected TiledTensor(Tiling tiling, float* bias, Team team, Workspace workspace)
    {
        (Down, Across, Channels) = tiling;
        LineLength = Across.Length * Channels;
        GroupLength = Across.GroupPhases * Channels;
        PaddedLength = Across.PaddedLength * Channels;
        _team = team;

        _emptyLine = workspace.Take(LineLength);
        Workspace.Clear(_emptyLine, LineLength);
        for (var start = 0; bias != null && start < LineLength; start += Channels)
        {
            new Span<float>(bias, Channels).CopyTo(new Span<float>(_emptyLine + start, Channels));
        }
    }

    protected AxisTiling Down { get; }

    protected AxisTiling Across { get; }

    protected int Channels { get; }

    protected int LineLength { get; }

    /// <summary>Number of adjacent values that a group of phases takes from a line.</summary>
    protected int GroupLength { get; }

    /// <summary>Number of values of a line with its padding.</summary>
    protected int PaddedLength { get; }

    /// <summary>Writes the points of a block of strips. Their rows must have the room of <see cref="Tiling.MeasureRow"/>.</summary>
    public void Lift(float* tensor, Part block, Planes points) =>
        _team.Divide(block, (thread, strips) =>
            LiftStrips(tensor, strips, Skip(points, strips.Start - block.Start), thread)
        );

    /// <summary>Writes a block of strips to a new tensor. The blocks must come in their order.</summary>
    public void Lower(Planes points, Part block, float* tensor) =>
        _team.Divide(block, (thread, strips) => LowerStrips(points, block, strips, tensor, thread));

    /// <summary>Returns a thread's buffer for lines with their padding.</summary>
    protected abstract Planes SelectBuffer(int thread);

    /// <summary>Fills a buffer with zeros.</summary>
    protected abstract void Clear(Planes buffer);

    /// <param name="buffer">Its padding has zeros, and keeps them.</param>
    protected abstract void LiftStrip(float* tensor, Strip strip, Planes points, Planes buffer);

    /// <summary>Adds a strip to its lines, one phase after the other.</summary>
    protected abstract void LowerStrip(Planes points, Strip strip, float* tensor, Planes buffer);

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void LiftStrips(float* tensor, Part strips, Planes points, int thread)
    {
        var buffer = SelectBuffer(thread);
        Clear(buffer);
        for (var strip = strips.Start; strip < strips.End; strip++, points = Skip(points, 1))
        {
            LiftStrip(tensor, Locate(strip), points, buffer);
        }
    }

    /// <summary>
    /// Writes the lines from the top of a thread's first strip to the top of the next thread's. Strips overlap, so it also lowers the earlier strips
    /// that reach into these lines. Each pixel thus gets its terms in the same order, whichever thread has it.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void LowerStrips(Planes points, Part block, Part own, float* tensor, int thread)
    {
        var start = Locate(own.Start).FirstLine;
        var end = own.End == block.End ? Locate(own.End - 1).EndLine : Locate(own.End).FirstLine;
        var first = own.Start;
        while (first > block.Start && Locate(first - 1).EndLine > start)
        {
            first--;
        }

        var buffer = SelectBuffer(thread);
        var filled = Math.Max(start, block.Start == 0 ? 0 : Locate(block.Start - 1).EndLine);
        for (var number = first; number < own.End; number++)
        {
            var strip = Locate(number);
            for (var reached = Math.Min(end, strip.EndLine); filled < reached; filled++)
            {
                var line = new Span<float>(tensor + ((nint)filled * LineLength), LineLength);
                new Span<float>(_emptyLine, LineLength).CopyTo(line);
            }

            var top = Math.Max(start, strip.Lines.Start);
            var lines = new Part(top, Math.Min(end, strip.Lines.End) - top);
            LowerStrip(Skip(points, number - block.Start), strip with { Lines = lines }, tensor, buffer);
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Planes Skip(Planes points, int strips) => points.From(strips * Across.Tiles, 0);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Strip Locate(int strip)
    {
        var (image, tile) = Math.DivRem(strip, Down.Tiles);
        var lines = new Part(image * Down.Length, Down.Length);
        var top = lines.Start + (tile * Down.TileStep) - Down.Padding;
        var end = tile == Down.Tiles - 1 ? lines.End : top + Math.Max(Down.Extent, Down.TileStep);
        return new(top, Math.Clamp(end, lines.Start, lines.End), lines);
    }

    /// <param name="Top">The line at which the strip starts. With padding, that's before its image.</param>
    /// <param name="EndLine">The end of the lines that the strip touches, and of the gap behind them.</param>
    /// <param name="Lines">The lines that may be read or written: those of its image, or fewer.</param>
    protected readonly record struct Strip(int Top, int EndLine, Part Lines)
    {
        public int FirstLine => Math.Clamp(Top, Lines.Start, Lines.End);
    }
}
