using System.Numerics.Tensors;
using DivCo.Training.Evaluation.Metrics;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Training.Tests.Evaluation.Metrics;

public sealed class WhiteningTests
{
    [Theory]
    [InlineData(40, 5)]
    [InlineData(3, 8)]
    public void Distances_become_Mahalanobis_distances_of_the_regularised_covariance(int count, int length)
    {
        var random = new Random(1);
        float[][] real = [.. Enumerable.Range(0, count).Select(_ => Draw())];
        float[][] pair = [Draw(), Draw()];
        var centred = Matrix<double>.Build.Dense(count, length, (i, j) =>
            real[i][j] - real.Average(row => (double)row[j])
        );
        var covariance = centred.TransposeThisAndMultiply(centred) / (count - 1);
        var added = Matrix<double>.Build.DenseDiagonal(length, 3 * covariance.Trace() / Math.Min(count, length));
        var difference = Vector<double>.Build.Dense(length, j => pair[0][j] - pair[1][j]);

        var whitened = new Whitening(real, length).Apply(pair);

        var expected = Math.Sqrt(difference * (covariance + added).Solve(difference));
        Assert.Equal(expected, TensorPrimitives.Distance(whitened[0], whitened[1]), tolerance: 1e-5);

        float[] Draw()
        {
            var brightness = 5 * random.NextSingle();
            return [.. Enumerable.Range(0, length).Select(_ => brightness + random.NextSingle())];
        }
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(7)]
    public void Equal_real_images_leave_distances_as_they_are(int count)
    {
        var whitened = new Whitening([.. Enumerable.Repeat<float[]>([0.1f, 0.7f], count)], 2).Apply([
            [0, 0],
            [3, 4],
        ]);
        Assert.Equal(5, TensorPrimitives.Distance(whitened[0], whitened[1]), tolerance: 1e-6);
    }
}
