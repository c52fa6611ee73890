using DivCo.Platform;

namespace DivCo.Tasks.Evaluation.Metrics;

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
