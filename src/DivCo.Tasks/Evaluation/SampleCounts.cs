using DivCo.Tasks.Evaluation.Metrics;

namespace DivCo.Tasks.Evaluation;

/// <summary>The numbers of images for the default metric. An input gets several samples, because one can't show whether the latent matters.</summary>
internal static class SampleCounts
{
    /// <summary>Number of samples for labels.</summary>
    public const int WithoutInputs = 160;

    /// <summary>The most inputs in each direction.</summary>
    public const int Inputs = 80;

    /// <summary>The most real images of all directions together.</summary>
    public const int Real = 320;

    /// <summary>Returns the number of samples of each input. Fewer inputs get more.</summary>
    public static int CountDraws(Comparison comparison, int inputs = Inputs)
    {
        var usual = comparison.Fit == FitKind.Target ? EnergyScore.LeastDraws : 2;
        return comparison.IsRandom ? usual * Inputs / inputs : 1;
    }
}
