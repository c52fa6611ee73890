using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>A normal distribution of n dimensions.</summary>
/// <param name="Mean">[n]</param>
/// <param name="Covariance">[n, n], row-major; symmetric and positive semidefinite up to rounding.</param>
internal sealed record Gaussian(double[] Mean, double[] Covariance)
{
    public bool IsFinite => Mean.All(double.IsFinite) && Covariance.All(double.IsFinite);

    /// <summary>Computes the mean of the rows, and their covariance with divisor count - 1.</summary>
    /// <exception cref="ArgumentException">There are fewer than two rows.</exception>
    public static Gaussian Fit(FeatureRows rows)
    {
        if (rows.Count < 2)
        {
            throw new ArgumentException("expected at least two rows to compute a covariance, found one", nameof(rows));
        }

        using var scope = NewDisposeScope();
        using var divisor = (rows.Count - 1).ToScalar();
        var values = RowProducts.Matrix(rows, 0, rows.Count);
        var mean = values.mean([0]);
        var centred = values - mean;
        var covariance = centred.t().mm(centred).div(divisor).contiguous();
        return new Gaussian(ComputeDevice.Read<double>(mean), ComputeDevice.Read<double>(covariance));
    }
}
