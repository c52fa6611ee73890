using System.Runtime.InteropServices;

namespace DivCo.Bench;

/// <summary>
/// Input buffers for an all-reduce benchmark, and the sum that the all-reduce must return. Plain loops compute this sum in the same order as DivCo's
/// all-reduce. For each all-reduce, the buffers are rotated by a different offset. Otherwise, the result of an earlier all-reduce would look correct
/// too.
/// </summary>
/// <param name="ranks">Number of ranks. Each has one buffer.</param>
/// <param name="length">Number of elements in a buffer.</param>
internal sealed class BenchLeaves(int ranks, int length)
{
    private const int Stride = 4099;

    private readonly float[] _expected = Sum(ranks, length);

    /// <summary>Returns the input buffer of one rank, before any rotation.</summary>
    public static float[] Create(int rank, int length)
    {
        var leaf = new float[length];
        for (var i = 0; i < length; i++)
        {
            leaf[i] = Element(rank, i);
        }

        return leaf;
    }

    /// <summary>Copies a buffer, and rotates the copy by the offset of all-reduce number <paramref name="operation"/>.</summary>
    public static void CopyRotated(ReadOnlySpan<float> leaf, int operation, Span<float> destination)
    {
        var offset = OffsetOf(operation, leaf.Length);
        leaf[offset..].CopyTo(destination);
        leaf[..offset].CopyTo(destination[^offset..]);
    }

    /// <summary>Returns whether a result of all-reduce number <paramref name="operation"/> is correct in every bit.</summary>
    public bool IsSum(ReadOnlySpan<float> sum, int operation)
    {
        var offset = OffsetOf(operation, sum.Length);
        return Same(sum[..^offset], _expected.AsSpan(offset)) && Same(sum[^offset..], _expected.AsSpan(0, offset));
    }

    private static bool Same(ReadOnlySpan<float> left, ReadOnlySpan<float> right) =>
        MemoryMarshal.AsBytes(left).SequenceEqual(MemoryMarshal.AsBytes(right));

    private static float[] Sum(int ranks, int length)
    {
        var sum = new float[length];
        var values = new float[ranks];
        for (var i = 0; i < length; i++)
        {
            for (var rank = 0; rank < ranks; rank++)
            {
                values[rank] = Element(rank, i);
            }

            for (var width = 1; width < ranks; width *= 2)
            {
                for (var left = 0; left + width < ranks; left += 2 * width)
                {
                    values[left] += values[left + width];
                }
            }

            sum[i] = values[0];
        }

        return sum;
    }

    /// <summary>
    /// Returns a pseudorandom number. The numbers differ so much in size that adding them in another order changes the last bits of the sum.
    /// </summary>
    private static float Element(int rank, int index)
    {
        var mixed = (uint)((index * 2654435761) ^ ((rank + 1) * 2246822519));
        mixed ^= mixed >> 15;
        mixed *= 2246822519;
        mixed ^= mixed >> 13;
        return MathF.ScaleB((int)mixed / (float)int.MaxValue, (int)(mixed >> 28) - 8);
    }

    private static int OffsetOf(int operation, int length) => (int)((long)operation * Stride % length);
}
