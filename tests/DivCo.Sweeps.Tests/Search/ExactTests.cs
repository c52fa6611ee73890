using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Tests.Search;

public sealed class ExactTests
{
    [Fact]
    public void Logarithm_and_exponential_match_the_library()
    {
        for (var x = -650.0; x < 650; x += 0.0937)
        {
            Assert.InRange(Exact.Exp(x) / Math.Exp(x), 1 - 1e-13, 1 + 1e-13);
            Assert.InRange(Exact.Ln(Math.Exp(x)) - x, -1e-13 * (1 + Math.Abs(x)), 1e-13 * (1 + Math.Abs(x)));
        }

        Assert.Equal((0, 1, double.PositiveInfinity), (Exact.Exp(-1e9), Exact.Exp(0), Exact.Exp(1e9)));
        Assert.Equal(
            (double.NegativeInfinity, 0, double.PositiveInfinity),
            (Exact.Ln(0), Exact.Ln(1), Exact.Ln(double.PositiveInfinity))
        );
    }

    /// <summary>Compares with values from published tables, and with the integral of the density.</summary>
    [Theory]
    [InlineData(-10, 7.619853024160526e-24)]
    [InlineData(-5, 2.866515718791939e-7)]
    [InlineData(-3, 0.0013498980316300945)]
    [InlineData(-1, 0.15865525393145705)]
    [InlineData(0, 0.5)]
    [InlineData(1.96, 0.9750021048517795)]
    public void The_normal_distribution_matches_published_tables(double x, double share)
    {
        Assert.InRange(Exact.Normal(x) / share, 1 - 1e-12, 1 + 1e-12);
        Assert.InRange(Exact.Quantile(share) - x, -1e-11, 1e-11);
        Assert.InRange(
            (Exact.Normal(x + 1e-4) - Exact.Normal(x - 1e-4)) / (2e-4 * Exact.Density(x)),
            1 - 1e-5,
            1 + 1e-5
        );
    }
}
