using System.Numerics.Tensors;
using MathNet.Numerics;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// Comparison of the bin counts of two sets of samples (Richardson and Weiss, "On GANs and GMMs", NeurIPS 2018). It gives the number of
/// statistically different bins and the Jensen-Shannon divergence of the proportions.
/// </summary>
internal static class BinCounts
{
    /// <summary>
    /// Returns the z-score of each bin, from the two-proportion test with pooled variance. NaN for a bin that has no samples, or all of
    /// them.
    /// </summary>
    public static double[] Scores(ReadOnlySpan<int> first, ReadOnlySpan<int> second)
    {
        long n = TensorPrimitives.Sum(first);
        long m = TensorPrimitives.Sum(second);
        double[] scores = new double[first.Length];
        for (int bin = 0; bin < scores.Length; bin++)
        {
            double p = (double)first[bin] / n;
            double q = (double)second[bin] / m;
            double pooled = ((double)first[bin] + second[bin]) / (n + m);
            scores[bin] = (p - q) / Math.Sqrt(pooled * (1 - pooled) * ((1.0 / n) + (1.0 / m)));
        }

        return scores;
    }

    /// <summary>Returns the NDB: the number of bins whose proportions differ with a two-tailed p below <paramref name="significance"/>.</summary>
    public static int StatisticallyDifferent(
        ReadOnlySpan<int> first,
        ReadOnlySpan<int> second,
        double significance = 0.05
    ) => Scores(first, second).Count(z => SpecialFunctions.Erfc(Math.Abs(z) / Math.Sqrt(2)) < significance);

    /// <summary>Returns the JSD: KL(p|m)/2 + KL(q|m)/2 with m = (p + q)/2 and the natural logarithm. It ranges from 0 to ln 2.</summary>
    public static double JensenShannonDivergence(ReadOnlySpan<int> first, ReadOnlySpan<int> second)
    {
        long n = TensorPrimitives.Sum(first);
        long m = TensorPrimitives.Sum(second);
        double sum = 0;
        for (int bin = 0; bin < first.Length; bin++)
        {
            double p = (double)first[bin] / n;
            double q = (double)second[bin] / m;
            double middle = (p + q) / 2;
            sum += (p > 0 ? p * Math.Log(p / middle) : 0) + (q > 0 ? q * Math.Log(q / middle) : 0);
        }

        return sum / 2;
    }
}
