using DivCo.Sweeps;
using MathNet.Numerics.LinearAlgebra;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>
/// The energy score (Gneiting and Raftery, 2007) of samples whose inputs have one target each: their mean distance from the target, minus half their
/// mean distance from each other. It's a proper scoring rule: the distribution of the targets has the lowest expected value.
/// </summary>
/// <param name="Score">
/// Scaled so that copies of the targets get 0, and random targets of other inputs get 1. Its error is that of other samples for the same inputs.
/// </param>
/// <param name="SpreadRatio">The distance between samples, divided by that from the target: 1 for the true distribution, and 0 for equal samples.</param>
internal sealed record EnergyScore(Estimate Score, double SpreadRatio)
{
    /// <summary>The error needs two pairs of samples.</summary>
    public const int LeastDraws = 4;

    private const double Rounding = 1e-6;

    /// <param name="samples">
    /// [inputs][draws][features]. An input needs <see cref="LeastDraws"/> or more independent samples, or exactly one if they aren't random.
    /// </param>
    /// <param name="targets">[inputs][features].</param>
    public static EnergyScore Measure(IEnumerable<float[][]> samples, float[][] targets)
    {
        var inputs = samples.Zip(targets, MeasureInput).ToList();
        var miss = inputs.Average(input => input.Miss);
        var spread = inputs.Average(input => input.Spread);
        var error = Math.Sqrt(Math.Max(0, inputs.Sum(input => input.Variance))) / inputs.Count;

        var scale = AveragePairs(ComputeDistances(targets)) / 2;
        if (scale < Rounding)
        {
            // All targets are equal.
            scale = 1;
        }

        var ratio = spread < Rounding ? 0 : spread / miss;
        return new(new((miss - (spread / 2)) / scale, error / scale), ratio);
    }

    private static InputScore MeasureInput(float[][] samples, float[] target)
    {
        var draws = samples.Length;
        var distances = ComputeDistances([.. samples, target]);
        var misses = distances.Column(draws, 0, draws);
        var spreads = distances.SubMatrix(0, draws, 0, draws);
        var scores = spreads.MapIndexed(
            (one, other, spread) => (misses[one] + misses[other] - spread) / 2,
            Zeros.Include
        );
        scores.SetDiagonal(new double[draws]);
        return new(misses.Average(), AveragePairs(spreads), draws == 1 ? 0 : EstimateVariance(scores));
    }

    /// <summary>
    /// Returns the unbiased variance of the mean score of all pairs (Wang and Lindsay, 2014): its square, minus the mean product of two pairs that
    /// share no sample. It can be negative.
    /// </summary>
    /// <param name="scores">The score of every two samples, with zeros on the diagonal.</param>
    private static double EstimateVariance(Matrix<double> scores)
    {
        double draws = scores.RowCount;
        var sums = scores.RowSums();
        var total = sums.Sum();
        var overlapping = (4 * sums.Sum(sum => sum * sum)) - (2 * scores.Enumerate().Sum(score => score * score));
        var disjoint = ((total * total) - overlapping) / (draws * (draws - 1) * (draws - 2) * (draws - 3));
        var mean = AveragePairs(scores);
        return (mean * mean) - disjoint;
    }

    /// <summary>Returns the Euclidean distances between all rows. Squared ones would only judge the mean of the samples.</summary>
    private static Matrix<double> ComputeDistances(float[][] rows)
    {
        var columns = FeatureRows.Join(rows).ToColumns();
        var products = ColumnProducts.ComputeSymmetric(columns, columns);
        return Matrix<double>.Build.Dense(rows.Length, rows.Length, (one, other) =>
            Math.Sqrt(Math.Max(0, products[one, one] + products[other, other] - (2 * products[one, other])))
        );
    }

    /// <summary>Returns the mean outside a diagonal of zeros, or 0 for a single row.</summary>
    private static double AveragePairs(Matrix<double> values) =>
        values.Enumerate().Sum() / Math.Max(1, values.RowCount * (values.RowCount - 1));

    /// <param name="Miss">Mean distance between a sample and the target.</param>
    /// <param name="Spread">Mean distance between two samples.</param>
    /// <param name="Variance">Estimated variance of the input's score.</param>
    private sealed record InputScore(double Miss, double Spread, double Variance);
}
