using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>
/// A linear map that evens out the variance of real images' features (regularised PCA whitening). Without it, a few directions in which real images vary
/// most, such as brightness, decide every distance.
/// </summary>
internal sealed class Whitening
{
    /// <summary>This many mean variances are added to each variance. Directions in which the real images happen to agree would count too much otherwise.</summary>
    private const double Regularisation = 3;

    private readonly FeatureRows _directions;

    /// <param name="real">[images, length]. If they don't vary, distances stay as they are.</param>
    public Whitening(float[][] real, int length)
    {
        using var scope = NewDisposeScope();
        var covariance = real.Length < 2 ? new double[length * length] : Gaussian.Fit(Join(real, length)).Covariance;
        var (values, vectors) = linalg.eigh(ComputeDevice.Cpu.From<double>(covariance, length, length));
        var variances = ComputeDevice.Read<double>(values);

        // Few images vary in only as many directions.
        var added = variances.Sum() is > 0 and var total ? Regularisation * total / Math.Min(real.Length, length) : 1;
        var scales = Array.ConvertAll(variances, variance => 1 / Math.Sqrt(variance + added));
        var directions = vectors.mul(ComputeDevice.Cpu.From<double>(scales, length)).t().contiguous();
        _directions = new FeatureRows(ComputeDevice.Read<float>(directions.to(float32)), length);
    }

    /// <param name="rows">[images, length], at least one image.</param>
    /// <returns>[images, length].</returns>
    public float[][] Apply(float[][] rows)
    {
        var whitened = new float[rows.Length][];
        RowProducts.Inner(Join(rows, _directions.Length), _directions, (row, values) =>
            whitened[row] = Array.ConvertAll(values.ToArray(), value => (float)value)
        );
        return whitened;
    }

    private static FeatureRows Join(float[][] rows, int length) => new(rows.SelectMany(row => row).ToArray(), length);
}
