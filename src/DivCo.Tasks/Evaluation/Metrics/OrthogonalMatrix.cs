using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// A product of reflections, followed by rotations. Each of them combines whole columns, so the rows are independent. The product is computed for a
/// few rows at a time, which stay in the cache.
/// </summary>
/// <param name="size">Number of rows and of columns.</param>
internal sealed class OrthogonalMatrix(int size)
{
    private const int StripRows = 16;
    private const int VectorsPerColumn = StripRows / 4;

    private readonly List<double[]> _normals = [];
    private readonly List<Rotation> _rotations = [];

    /// <summary>Multiplies the last columns by I - v vᵀ. Call it before <see cref="Rotate"/>.</summary>
    /// <param name="normal">The vector v, of length sqrt(2). Its values must not change.</param>
    public void Reflect(double[] normal) => _normals.Add(normal);

    /// <summary>Turns a column towards the next one.</summary>
    public void Rotate(int column, double cosine, double sine) => _rotations.Add(new(column, cosine, sine));

    public Matrix<double> Compute()
    {
        var values = new double[size * size];
        for (var top = 0; top < size; top += StripRows)
        {
            var rows = Math.Min(StripRows, size - top);
            var strip = new double[size * StripRows];
            for (var row = 0; row < rows; row++)
            {
                strip[((top + row) * StripRows) + row] = 1;
            }

            var vectors = MemoryMarshal.Cast<double, Vector256<double>>(strip.AsSpan());
            foreach (var normal in _normals)
            {
                ApplyReflection(normal, vectors[^(normal.Length * VectorsPerColumn)..]);
            }

            ApplyRotations(vectors);
            for (var column = 0; column < size; column++)
            {
                strip.AsSpan(column * StripRows, rows).CopyTo(values.AsSpan((column * size) + top));
            }
        }

        return Matrix<double>.Build.Dense(size, size, values);
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void ApplyReflection(double[] normal, Span<Vector256<double>> columns)
    {
        Span<Vector256<double>> along = stackalloc Vector256<double>[VectorsPerColumn];
        for (var i = 0; i < normal.Length; i++)
        {
            AddMultiple(columns.Slice(i * VectorsPerColumn, VectorsPerColumn), normal[i], along);
        }

        for (var i = 0; i < normal.Length; i++)
        {
            AddMultiple(along, -normal[i], columns.Slice(i * VectorsPerColumn, VectorsPerColumn));
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void AddMultiple(Span<Vector256<double>> source, double factor, Span<Vector256<double>> sum)
    {
        var factors = Vector256.Create(factor);
        for (var i = 0; i < VectorsPerColumn; i++)
        {
            sum[i] = Vector256.FusedMultiplyAdd(source[i], factors, sum[i]);
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void ApplyRotations(Span<Vector256<double>> strip)
    {
        foreach (var rotation in CollectionsMarshal.AsSpan(_rotations))
        {
            var pair = strip.Slice(rotation.Column * VectorsPerColumn, 2 * VectorsPerColumn);
            var cosine = Vector256.Create(rotation.Cosine);
            var sine = Vector256.Create(rotation.Sine);
            for (var i = 0; i < VectorsPerColumn; i++)
            {
                var one = pair[i];
                var other = pair[i + VectorsPerColumn];
                pair[i] = Vector256.FusedMultiplyAdd(cosine, one, sine * other);
                pair[i + VectorsPerColumn] = Vector256.FusedMultiplyAdd(cosine, other, -sine * one);
            }
        }
    }

    private readonly record struct Rotation(int Column, double Cosine, double Sine);
}
