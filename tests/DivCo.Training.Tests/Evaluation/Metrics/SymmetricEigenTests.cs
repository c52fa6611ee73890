using DivCo.Tasks.Evaluation.Metrics;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Training.Tests.Evaluation.Metrics;

public sealed class SymmetricEigenTests
{
    [Theory]
    [InlineData(1, 1, 1)]
    [InlineData(2, 5, 1)]
    [InlineData(37, 50, 1)]
    [InlineData(37, 3, 1)]
    [InlineData(20, 30, 0)]
    [InlineData(20, 30, 1e200)]
    [InlineData(20, 30, 1e-200)]
    public void The_values_are_those_of_MathNet_and_the_vectors_give_the_matrix_back(int size, int rank, double scale)
    {
        var factor = RandomRows.Normal(rank, size, seed: 1).ToColumns();
        var unscaled = factor.TransposeAndMultiply(factor);
        var matrix = scale * unscaled;
        var expected = unscaled.Evd(Symmetricity.Symmetric).EigenValues.Select(value => scale * value.Real);
        var tolerance = 1e-10 * scale;

        var found = new SymmetricEigen(matrix);

        Assert.All(expected.Zip(found.Values.Order()), pair => Assert.Equal(pair.First, pair.Second, tolerance));
        var values = Matrix<double>.Build.DenseOfDiagonalArray([.. found.Values]);
        Assert.InRange(((found.Vectors * values * found.Vectors.Transpose()) - matrix).L1Norm(), 0, tolerance);
        var identity = Matrix<double>.Build.DenseIdentity(size);
        Assert.InRange((found.Vectors.TransposeThisAndMultiply(found.Vectors) - identity).L1Norm(), 0, 1e-12);
    }
}
