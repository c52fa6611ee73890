using DivCo.Training.Data;

namespace DivCo.Training.Sampling;

/// <summary>A tensor on a <see cref="RowGrid"/>.</summary>
/// <param name="Field">Its form in a row of the training's size.</param>
/// <param name="Axes">Its own axis for each axis of the grid.</param>
internal sealed record GridTensor(TensorField Field, int[] Axes)
{
    /// <summary>Returns its length along an axis of the grid, in a row of the training's size.</summary>
    public long GetSide(int axis) => Field.Shape[Axes[axis]];

    /// <summary>Returns a shape or a position of this tensor, with other numbers along the axes of the grid.</summary>
    public long[] Replace(long[] own, long[] onGrid)
    {
        long[] replaced = [.. own];
        foreach (var (axis, number) in Axes.Zip(onGrid))
        {
            replaced[axis] = number;
        }

        return replaced;
    }
}
