namespace DivCo.Tasks.Kernels;

/// <summary>The tiles that cover a tensor [rows, H, W, channels].</summary>
internal readonly record struct Tiling(AxisTiling Down, AxisTiling Across, int Channels)
{
    /// <summary>Number of values that a tile has at each point: a value for each phase and channel.</summary>
    public int Values => Down.Phases * Across.Phases * Channels;

    /// <summary>
    /// Returns the room that a tile needs at each point. Lifting writes whole vectors, which is much faster than parts of them. So each group of
    /// phases overwrites the start of the next one, and the last group reaches beyond the <see cref="Values"/>.
    /// </summary>
    public int MeasureRow(int lanes)
    {
        var group = Across.GroupPhases * Channels;
        return Values - group + Part.RoundUp(group, lanes);
    }
}
