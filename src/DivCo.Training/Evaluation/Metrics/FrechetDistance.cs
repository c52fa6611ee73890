using DivCo.Protocol;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>
/// Frechet distance (squared 2-Wasserstein distance) of two Gaussians: |m1 - m2|^2 + tr(C1 + C2 - 2 (C1 C2)^(1/2)). Heusel et al. (2017)
/// apply it to image features.
/// </summary>
internal static class FrechetDistance
{
    /// <returns>A distance of at least 0, in squared units of the features. NaN if an argument has a value that isn't finite.</returns>
    public static double Compute(Gaussian one, Gaussian other)
    {
        var size = one.Mean.Length;
        if (!one.IsFinite || !other.IsFinite)
        {
            return double.NaN;
        }

        double distance = -2 * TraceOfRoot(one.Covariance, other.Covariance, size);
        for (var i = 0; i < size; i++)
        {
            var difference = one.Mean[i] - other.Mean[i];
            distance += (difference * difference) + one.Covariance[i * (size + 1)] + other.Covariance[i * (size + 1)];
        }

        return Math.Max(0, distance);
    }

    /// <summary>
    /// Returns the standard error of the distance: how much it would change with other generated samples. By the delta method, that's the standard
    /// error of the samples' influences. A sample at d from their mean m2 has the influence 2 d·(m2 - m1) + |d|^2 - d·Td, where T = C1^(1/2)
    /// (C1^(1/2) C2 C1^(1/2))^(-1/2) C1^(1/2) is the optimal transport from the generated to the real Gaussian.
    /// </summary>
    /// <param name="fitted">The Gaussian of <paramref name="generated"/>. All values must be finite.</param>
    public static double ComputeError(Gaussian real, Gaussian fitted, FeatureRows generated)
    {
        using var scope = NewDisposeScope();
        var cpu = ComputeDevice.Cpu;
        var size = generated.Length;
        var (root, product) = Multiply(real.Covariance, fitted.Covariance, size);
        var (values, vectors) = linalg.eigh(product);

        // With fewer samples than features, some eigenvalues are only rounding errors. No sample varies in their directions.
        var eigenvalues = ComputeDevice.Read<double>(values);
        var least = 1e-13 * Math.Max(0, eigenvalues[^1]);
        var scales = Array.ConvertAll(eigenvalues, value => value > least ? Math.Pow(value, -0.25) : 0);
        var mean = cpu.From<double>(fitted.Mean, size);
        var shift = mean - cpu.From<double>(real.Mean, size);
        var centred = RowProducts.Matrix(generated, 0, generated.Count) - mean;
        var moved = centred.mm(root.mm(vectors).mul(cpu.From<double>(scales, size)));
        var along = ComputeDevice.Read<double>(centred.mv(shift));
        var squares = ComputeDevice.Read<double>(centred.mul_(centred).sum(dim: 1) - moved.mul_(moved).sum(dim: 1));
        return Estimate.Average([.. along.Zip(squares, (first, second) => (2 * first) + second)]).Error;
    }

    /// <summary>
    /// Returns tr((C1 C2)^(1/2)). The product C1 C2 isn't symmetric, but it has the same eigenvalues as the symmetric matrix C1^(1/2) C2 C1^(1/2). So
    /// only roots of symmetric positive semidefinite matrices are needed, which are real. Singular covariances (fewer samples than features) work
    /// too, without a term added to their diagonal.
    /// </summary>
    private static double TraceOfRoot(double[] covariance1, double[] covariance2, int size)
    {
        using var scope = NewDisposeScope();
        var (_, product) = Multiply(covariance1, covariance2, size);
        return ComputeDevice.Read<double>(linalg.eigvalsh(product).relu().sqrt().sum())[0];
    }

    /// <summary>Returns C1^(1/2), and C1^(1/2) C2 C1^(1/2).</summary>
    private static (Tensor Root, Tensor Product) Multiply(double[] covariance1, double[] covariance2, int size)
    {
        var (values, vectors) = linalg.eigh(ComputeDevice.Cpu.From<double>(covariance1, size, size));
        var root = vectors.mul(values.relu().sqrt()).mm(vectors.t());
        return (root, root.mm(ComputeDevice.Cpu.From<double>(covariance2, size, size)).mm(root));
    }
}
