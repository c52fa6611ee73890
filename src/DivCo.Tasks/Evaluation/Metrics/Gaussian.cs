using System.Numerics.Tensors;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>A normal distribution of n dimensions.</summary>
/// <param name="Mean">[n]</param>
/// <param name="Covariance">[n, n], row-major; symmetric and positive semidefinite up to rounding.</param>
internal sealed record Gaussian(double[] Mean, double[] Covariance)
{
    private const int BlockRows = 1024;

    public bool IsFinite => Mean.All(double.IsFinite) && Covariance.All(double.IsFinite);

    /// <summary>Sum of the variances of all dimensions.</summary>
    public double TotalVariance => Enumerable.Range(0, Mean.Length).Sum(i => Covariance[i * (Mean.Length + 1)]);

    /// <summary>Computes the mean of the rows, and their covariance with divisor count - 1.</summary>
    /// <exception cref="ArgumentException">There are fewer than two rows.</exception>
    public static Gaussian Fit(FeatureRows rows)
    {
        if (rows.Count < 2)
        {
            throw new ArgumentException("expected at least two rows to compute a covariance, found one", nameof(rows));
        }

        var mean = rows.ComputeMean();
        var covariance = new double[rows.Length * rows.Length];
        for (var start = 0; start < rows.Count; start += BlockRows)
        {
            var features = rows.Centre(mean, start, BlockRows).Transpose();
            var scatter = ColumnProducts.ComputeSymmetric(features, features);
            TensorPrimitives.Add<double>(covariance, scatter.AsColumnMajorArray(), covariance);
        }

        TensorPrimitives.Divide<double>(covariance, rows.Count - 1, covariance);
        return new Gaussian(mean, covariance);
    }
}
