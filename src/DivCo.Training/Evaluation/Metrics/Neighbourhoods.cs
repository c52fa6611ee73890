using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>
/// Estimated support of a distribution: a ball around each sample, with the distance to the k-th nearest other sample as its radius (Kynkäänniemi et al.,
/// NeurIPS 2019).
/// </summary>
/// <param name="Centres">Samples of the distribution.</param>
/// <param name="SquaredRadii">Squared radius of each ball.</param>
internal sealed record Neighbourhoods(FeatureRows Centres, double[] SquaredRadii)
{
    /// <summary>Finds the radius of each sample's ball.</summary>
    /// <param name="neighbours">k, at least 1 and less than the number of rows.</param>
    /// <exception cref="ArgumentOutOfRangeException">k is out of range.</exception>
    public static Neighbourhoods Fit(FeatureRows rows, int neighbours, BatchRunner? runner = null)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(neighbours, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(neighbours, rows.Count);
        var radii = new double[rows.Count];
        var nearest = new double[neighbours];
        RowProducts.SquaredDistances(rows, rows, runner, (row, distances) =>
        {
            nearest.AsSpan().Fill(double.PositiveInfinity);
            for (var other = 0; other < distances.Length; other++)
            {
                if (other != row && distances[other] < nearest[^1])
                {
                    Insert(nearest, distances[other]);
                }
            }

            radii[row] = nearest[^1];
        });
        return new Neighbourhoods(rows, radii);
    }

    /// <summary>Returns the share of <paramref name="samples"/> that lie in at least one ball or on its border.</summary>
    public double ShareWithin(FeatureRows samples, BatchRunner? runner)
    {
        var within = 0;
        RowProducts.SquaredDistances(samples, Centres, runner, (_, distances) =>
        {
            for (var i = 0; i < distances.Length; i++)
            {
                if (distances[i] <= SquaredRadii[i])
                {
                    within++;
                    break;
                }
            }
        });
        return (double)within / samples.Count;
    }

    /// <summary>Inserts a value into a list that is sorted in ascending order, and drops the largest value.</summary>
    private static void Insert(double[] ascending, double value)
    {
        var place = ascending.Length - 1;
        for (; place > 0 && ascending[place - 1] > value; place--)
        {
            ascending[place] = ascending[place - 1];
        }

        ascending[place] = value;
    }
}

/// <summary>
/// Precision and recall of a generator (Kynkäänniemi, Karras, Laine, Lehtinen and Aila, "Improved Precision and Recall Metric for Assessing
/// Generative Models", NeurIPS 2019).
/// </summary>
/// <param name="Precision">Share of generated samples within the balls of real ones: how much of the output looks real.</param>
/// <param name="Recall">Share of real samples within the balls of generated ones: how much of the real data can be generated.</param>
internal sealed record PrecisionRecall(double Precision, double Recall)
{
    /// <summary>Number of neighbours, k, that determines the radius of each ball. The value is that of the paper.</summary>
    public const int Neighbours = 3;

    public static PrecisionRecall Compute(Neighbourhoods real, Neighbourhoods generated, BatchRunner? runner = null) =>
        new(real.ShareWithin(generated.Centres, runner), generated.ShareWithin(real.Centres, runner));
}

/// <summary>
/// Alternatives to precision and recall that outliers can't distort, because only the balls of real samples count (Naeem, Oh, Uh, Choi and
/// Yoo, "Reliable Fidelity and Diversity Metrics for Generative Models", ICML 2020).
/// </summary>
/// <param name="Density">
/// Number of balls that contain a generated sample, averaged over the generated samples and divided by k. It's around 1 if both distributions are
/// equal, and can be higher.
/// </param>
/// <param name="Coverage">Share of the balls that contain at least one generated sample.</param>
internal sealed record DensityCoverage(double Density, double Coverage)
{
    /// <summary>Number of neighbours, k, that determines the radius of each ball. The value is that of the paper.</summary>
    public const int Neighbours = 5;

    /// <param name="real">Neighbourhoods of the real samples. They must have been created with the same <paramref name="neighbours"/>.</param>
    public static DensityCoverage Compute(
        Neighbourhoods real,
        FeatureRows generated,
        int neighbours,
        BatchRunner? runner = null
    )
    {
        long inside = 0;
        var covered = new bool[real.Centres.Count];
        RowProducts.SquaredDistances(generated, real.Centres, runner, (_, distances) =>
        {
            for (var i = 0; i < distances.Length; i++)
            {
                if (distances[i] < real.SquaredRadii[i])
                {
                    inside++;
                    covered[i] = true;
                }
            }
        });
        return new DensityCoverage(
            (double)inside / neighbours / generated.Count,
            (double)covered.Count(isCovered => isCovered) / covered.Length
        );
    }
}
