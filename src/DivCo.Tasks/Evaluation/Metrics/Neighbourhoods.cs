using DivCo.Platform;

namespace DivCo.Tasks.Evaluation.Metrics;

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
