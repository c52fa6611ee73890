using System.Runtime.CompilerServices;
using static System.Runtime.CompilerServices.MethodImplOptions;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// A tensor of the direct method. A tile is the window of one pixel of the maps, and its only point has the window's lines one after the other.
/// </summary>
internal sealed unsafe class UnfoldedTensor<T> : TiledTensor
    where T : unmanaged, ILanes<T>
{
    /// <summary>A line with its padding for each thread.</summary>
    private readonly Planes _buffers;

    /// <inheritdoc/>
    public UnfoldedTensor(Tiling tiling, float* bias, Team team, Workspace workspace)
        : base(tiling, bias, team, workspace) => _buffers = workspace.Take(1, team.Size, PaddedLength);

    /// <summary>Distance between two windows of a line.</summary>
    private int Step => Across.TileStep * Channels;

    protected override Planes SelectBuffer(int thread) => _buffers.From(thread, 0);

    protected override void Clear(Planes buffer) => Workspace.Clear(buffer.Start, PaddedLength);

    [MethodImpl(AggressiveOptimization)]
    protected override void LiftStrip(float* tensor, Strip strip, Planes points, Planes buffer)
    {
        for (var phase = 0; phase < Down.Phases; phase++)
        {
            var line = tensor + ((nint)(strip.Top + phase) * LineLength);
            var windows = points.From(0, phase * GroupLength);
            if (!strip.Lines.Contains(strip.Top + phase))
            {
                ClearWindows(windows);
            }
            else if (PaddedLength == LineLength)
            {
                CopyWindows(line, windows);
            }
            else
            {
                var unpadded = new Span<float>(buffer.Start + (Across.Padding * Channels), LineLength);
                new Span<float>(line, LineLength).CopyTo(unpadded);
                CopyWindows(buffer.Start, windows);
            }
        }
    }

    [MethodImpl(AggressiveOptimization)]
    protected override void LowerStrip(Planes points, Strip strip, float* tensor, Planes buffer)
    {
        for (var phase = 0; phase < Down.Phases; phase++)
        {
            if (!strip.Lines.Contains(strip.Top + phase))
            {
                continue;
            }

            var line = tensor + ((nint)(strip.Top + phase) * LineLength);
            var windows = points.From(0, phase * GroupLength);
            if (Across.IsSeamless && PaddedLength == LineLength)
            {
                AddWindows(windows, line);
            }
            else
            {
                Clear(buffer);
                AddWindows(windows, buffer.Start);
                Add(buffer.Start + (Across.Padding * Channels), line, LineLength);
            }
        }
    }

    [MethodImpl(AggressiveInlining)]
    private static void Add(float* values, float* sums, int count)
    {
        for (nint at = 0; at < count; at += T.Count)
        {
            var lanes = count - (int)at;
            (T.Load(sums + at, lanes) + T.Load(values + at, lanes)).Store(sums + at, lanes);
        }
    }

    [MethodImpl(AggressiveInlining)]
    private void ClearWindows(Planes windows)
    {
        var (tiles, length) = (Across.Tiles, GroupLength);
        for (var tile = 0; tile < tiles; tile++)
        {
            for (nint at = 0; at < length; at += T.Count)
            {
                default(T).Store(windows.From(tile, at).Start);
            }
        }
    }

    [MethodImpl(AggressiveOptimization)]
    private void CopyWindows(float* line, Planes windows)
    {
        var (tiles, length, step) = (Across.Tiles, GroupLength, Step);
        var window = windows.Start;
        for (var tile = 0; tile < tiles; tile++, line += step, window += windows.Row)
        {
            for (nint at = 0; at < length; at += T.Count)
            {
                T.Load(line + at, length - (int)at).Store(window + at);
            }
        }
    }

    /// <summary>Adds the windows to a line. Each value gets its terms from left to right.</summary>
    [MethodImpl(AggressiveOptimization)]
    private void AddWindows(Planes windows, float* line)
    {
        var (tiles, length, step) = (Across.Tiles, GroupLength, Step);
        if (step >= Workspace.Line / 2)
        {
            for (var tile = 0; tile < tiles; tile++)
            {
                Add(windows.From(tile, 0).Start, line + ((nint)tile * step), length);
            }

            return;
        }

        // A vector would overlap the one before, and wait until that is stored. The last value of a window comes from the leftmost tile.
        for (var column = length - 1; column >= 0; column--)
        {
            var value = windows.Start + column;
            var sum = line + column;
            for (var tile = 0; tile < tiles; tile++, value += windows.Row, sum += step)
            {
                *sum += *value;
            }
        }
    }
}
