using System.Numerics.Tensors;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>Vectors of equal length, one row for each sample: the features of images, or their pixels.</summary>
internal sealed class FeatureRows
{
    /// <param name="values">[rows, length]. The values aren't copied, so they must not change.</param>
    /// <param name="length">Number of elements in a row.</param>
    /// <exception cref="ArgumentException">There are no rows, or the last one is incomplete.</exception>
    public FeatureRows(ReadOnlyMemory<float> values, int length)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(length, 1);
        if (values.Length == 0 || values.Length % length != 0)
        {
            throw new ArgumentException(
                $"{values.Length} values can't be divided into rows of {length}",
                nameof(values)
            );
        }

        Values = values;
        Length = length;
        Count = values.Length / length;
    }

    public ReadOnlyMemory<float> Values { get; }

    /// <summary>Number of elements in a row.</summary>
    public int Length { get; }

    public int Count { get; }

    /// <summary>Copies rows of equal length. There must be at least one.</summary>
    public static FeatureRows Join(IEnumerable<float[]> rows)
    {
        var all = rows.ToList();
        return new(all.SelectMany(row => row).ToArray(), all[0].Length);
    }

    public ReadOnlySpan<float> Row(int index) => Values.Span.Slice(index * Length, Length);

    /// <summary>Returns the rows at <paramref name="indices"/>, in that order.</summary>
    public FeatureRows Select(ReadOnlySpan<int> indices)
    {
        var values = new float[indices.Length * Length];
        for (var i = 0; i < indices.Length; i++)
        {
            Row(indices[i]).CopyTo(values.AsSpan(i * Length));
        }

        return new FeatureRows(values, Length);
    }

    /// <summary>Returns at most <paramref name="most"/> rows from <paramref name="start"/> on, as the columns of a matrix [length, rows].</summary>
    public Matrix<double> ToColumns(int start = 0, int most = int.MaxValue)
    {
        var count = Math.Min(most, Count - start);
        var values = new double[count * Length];
        TensorPrimitives.ConvertChecked<float, double>(Values.Span.Slice(start * Length, values.Length), values);
        return Matrix<double>.Build.Dense(Length, count, values);
    }

    /// <summary>Returns <see cref="ToColumns"/>, with <paramref name="mean"/> subtracted from each column.</summary>
    public Matrix<double> Centre(double[] mean, int start = 0, int most = int.MaxValue)
    {
        var columns = ToColumns(start, most);
        for (var i = 0; i < columns.ColumnCount; i++)
        {
            var column = columns.AsColumnMajorArray().AsSpan(i * Length, Length);
            TensorPrimitives.Subtract<double>(column, mean, column);
        }

        return columns;
    }

    /// <summary>Returns the mean of the rows, [length].</summary>
    public double[] ComputeMean()
    {
        var sums = new double[Length];
        var row = new double[Length];
        for (var i = 0; i < Count; i++)
        {
            TensorPrimitives.ConvertChecked<float, double>(Row(i), row);
            TensorPrimitives.Add<double>(sums, row, sums);
        }

        return Array.ConvertAll(sums, sum => sum / Count);
    }
}
