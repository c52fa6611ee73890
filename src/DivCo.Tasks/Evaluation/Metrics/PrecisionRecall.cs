using DivCo.Platform;

namespace DivCo.Tasks.Evaluation.Metrics;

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
