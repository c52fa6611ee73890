using System.Numerics;
using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using DivCo.Children;
using DivCo.Images;

namespace DivCo.Tasks.Data;

/// <summary>The training or the held-out rows of a <see cref="DataSurvey"/>.</summary>
/// <param name="Count">Number of all rows.</param>
/// <param name="Read">Number of the rows that were read, from all over the split.</param>
public sealed record SplitSurvey(int Count, int Read, IReadOnlyList<TensorSurvey> Tensors)
{
    /// <summary>Long rows are read until they add up to this, but at least <see cref="LeastRows"/> of them.</summary>
    private const double MostBytes = 128 << 20;

    private const int LeastRows = 8;

    /// <summary>Reads the middle crops of up to <paramref name="mostRows"/> rows.</summary>
    /// <exception cref="DatasetException">One of them is damaged.</exception>
    internal static SplitSurvey Create(Dataset dataset, int mostRows)
    {
        var source = BatchSource.For(dataset);
        var affordable = (int)Math.Max(LeastRows, MostBytes / Math.Max(1, dataset.MeanRowBytes));
        var count = Math.Min(source.Count, Math.Min(mostRows, affordable));
        TensorSurvey[] tensors = [.. source.Fields.Select(CreateEmpty)];
        foreach (var index in Spread(source.Count, count))
        {
            foreach (var (position, bytes) in source.ReadRow(index).Index())
            {
                var (min, max) = source.Fields[position].IsInteger ? FindEnds<long>(bytes) : FindEnds<float>(bytes);
                var before = tensors[position];
                tensors[position] = before with { Min = Math.Min(before.Min, min), Max = Math.Max(before.Max, max) };
            }
        }

        return new(source.Count, count, tensors);
    }

    /// <summary>Multiples of the golden ratio spread evenly over classes, whether the rows are sorted by class or take turns.</summary>
    private static IEnumerable<int> Spread(int all, int count)
    {
        const double GoldenRatio = 0.6180339887498949;
        return Enumerable.Range(0, count).Select(i => count == all ? i : (int)(i * GoldenRatio % 1 * all));
    }

    private static TensorSurvey CreateEmpty(TensorField field) =>
        new(field.Name, field.IsInteger ? "int64" : "float32", field.Shape, double.MaxValue, double.MinValue);

    private static (double Min, double Max) FindEnds<T>(byte[] bytes)
        where T : unmanaged, INumber<T>
    {
        ReadOnlySpan<T> values = MemoryMarshal.Cast<byte, T>(bytes.AsSpan());
        return (double.CreateChecked(TensorPrimitives.Min(values)), double.CreateChecked(TensorPrimitives.Max(values)));
    }
}
