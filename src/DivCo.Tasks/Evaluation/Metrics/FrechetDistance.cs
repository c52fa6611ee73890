using System.Numerics.Tensors;
using DivCo.Sweeps;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// Frechet distance (squared 2-Wasserstein distance) of two Gaussians: |m1 - m2|^2 + tr(C1 + C2 - 2 (C1 C2)^(1/2)). Heusel et al. (2017)
/// apply it to image features.
/// </summary>
/// <remarks>
/// The product C1 C2 isn't symmetric. But with C1 = L Lᵀ, it has the same eigenvalues as the symmetric matrix M = Lᵀ C2 L, whose roots are real.
/// Singular covariances (fewer samples than features) work too, without a term added to their diagonal.
/// </remarks>
internal sealed class FrechetDistance
{
    /// <summary>Share of the largest variance or eigenvalue below which a value is only a rounding error.</summary>
    private const double Rounding = 1e-13;

    private const int BlockRows = 1024;

    private readonly Gaussian _real;
    private readonly Gaussian _fitted;
    private readonly Matrix<double> _factor;
    private readonly double[] _eigenvalues;
    private readonly Matrix<double> _eigenvectors;

    private FrechetDistance(Gaussian real, Gaussian fitted)
    {
        _real = real;
        _fitted = fitted;
        _factor = Factor(real);
        var covariance = Matrix<double>.Build.Dense(fitted.Mean.Length, fitted.Mean.Length, fitted.Covariance);
        var product = ColumnProducts.ComputeSymmetric(_factor, ColumnProducts.Compute(covariance, _factor));
        var decomposition = new SymmetricEigen(product);
        _eigenvalues = [.. decomposition.Values.Select(value => Math.Max(0, value))];
        _eigenvectors = decomposition.Vectors;
    }

    /// <returns>A distance of at least 0, in squared units of the features. NaN if an argument has a value that isn't finite.</returns>
    public static double Compute(Gaussian one, Gaussian other) =>
        one.IsFinite && other.IsFinite ? new FrechetDistance(one, other).ComputeValue() : double.NaN;

    /// <summary>Returns the distance of generated samples, and its standard error: how much it would change with other samples.</summary>
    /// <returns>NaN for both if an argument has a value that isn't finite.</returns>
    public static Estimate Measure(Gaussian real, FeatureRows generated)
    {
        var fitted = Gaussian.Fit(generated);
        if (!real.IsFinite || !fitted.IsFinite)
        {
            return new(double.NaN, double.NaN);
        }

        var distance = new FrechetDistance(real, fitted);
        return new(distance.ComputeValue(), distance.ComputeError(generated));
    }

    /// <summary>
    /// Returns a matrix L, [n, rank], for which L Lᵀ is the covariance. This is Cholesky's method with the largest remaining variance as the pivot.
    /// Math.NET's has no pivots, so it refuses singular matrices.
    /// </summary>
    private static Matrix<double> Factor(Gaussian gaussian)
    {
        var size = gaussian.Mean.Length;
        double[] remaining = [.. Enumerable.Range(0, size).Select(i => gaussian.Covariance[i * (size + 1)])];
        var least = Rounding * remaining.Max();
        List<double[]> columns = [];
        for (var pivot = FindPivot(); remaining[pivot] > least; pivot = FindPivot())
        {
            var column = gaussian.Covariance.AsSpan(pivot * size, size).ToArray();
            foreach (var earlier in columns)
            {
                TensorPrimitives.FusedMultiplyAdd<double>(earlier, -earlier[pivot], column, column);
            }

            var deviation = Math.Sqrt(remaining[pivot]);
            for (var i = 0; i < size; i++)
            {
                column[i] = remaining[i] > 0 ? column[i] / deviation : 0;
                remaining[i] -= column[i] * column[i];
            }

            remaining[pivot] = 0;
            columns.Add(column);
        }

        return columns.Count > 0
            ? Matrix<double>.Build.DenseOfColumnArrays(columns)
            : Matrix<double>.Build.Dense(size, 1);

        int FindPivot() => TensorPrimitives.IndexOfMax<double>(remaining);
    }

    private double ComputeValue()
    {
        var shift = _real.Mean.Zip(_fitted.Mean, (one, other) => (one - other) * (one - other)).Sum();
        var traceOfRoot = _eigenvalues.Sum(Math.Sqrt);
        return Math.Max(0, shift + _real.TotalVariance + _fitted.TotalVariance - (2 * traceOfRoot));
    }

    /// <summary>
    /// Returns the standard error of the samples' influences, which by the delta method is that of the distance. A sample at d from their mean m2 has
    /// the influence 2 d·(m2 - m1) + |d|^2 - d·Td, where T = L M^(-1/2) Lᵀ is the optimal transport from the generated to the real Gaussian.
    /// </summary>
    private double ComputeError(FeatureRows generated)
    {
        // With fewer samples than features, some eigenvalues are only rounding errors. No sample varies in their directions.
        var least = Rounding * _eigenvalues.Max();
        var scales = Array.ConvertAll(_eigenvalues, value => value > least ? 1 / Math.Sqrt(Math.Sqrt(value)) : 0);
        var scaled = _eigenvectors.MapIndexed((_, column, value) => value * scales[column]);
        var rootOfTransport = new ColumnProducts(ColumnProducts.Compute(_factor.Transpose(), scaled));
        var shift = Matrix<double>.Build.Dense(generated.Length, 1, (i, _) => _fitted.Mean[i] - _real.Mean[i]);
        List<double> influences = [];
        for (var start = 0; start < generated.Count; start += BlockRows)
        {
            var centred = generated.Centre(_fitted.Mean, start, BlockRows);
            var along = ColumnProducts.Compute(shift, centred).AsColumnMajorArray();
            var squares = ColumnProducts.SumSquares(centred);
            var moved = ColumnProducts.SumSquares(rootOfTransport.Multiply(centred));
            influences.AddRange(along.Select((product, i) => (2 * product) + squares[i] - moved[i]));
        }

        return Estimate.Average([.. influences]).Error;
    }
}
