using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;

namespace DivCo.Workers;

/// <summary>The choices of <c>divco evaluate</c>.</summary>
public sealed record EvaluationRequest
{
    public const int MinSamples = EvaluationSettings.MinSamples;
    public const int UsualSamples = EvaluationSettings.UsualSamples;
    public const int MaxSamples = EvaluationSettings.MaxSamples;

    /// <inheritdoc cref="EvaluationSettings.Samples"/>
    public required int Samples { get; init; }

    /// <inheritdoc cref="EvaluationSettings.Metrics"/>
    public required IReadOnlyCollection<string> Metrics { get; init; }

    /// <summary>True if the user has named the metrics. Otherwise there are all that can be measured.</summary>
    public required bool HasChosenMetrics { get; init; }

    /// <inheritdoc cref="EvaluationSettings.FeatureNetwork"/>
    public required ModuleFile? FeatureNetwork { get; init; }

    /// <inheritdoc cref="EvaluationSettings.PerceptualNetwork"/>
    public required ModuleFile? PerceptualNetwork { get; init; }

    /// <inheritdoc cref="EvaluationSettings.Against"/>
    public required Split Against { get; init; }

    /// <inheritdoc cref="EvaluationSettings.Seed"/>
    public required ulong Seed { get; init; }

    /// <summary>True to evaluate real images instead of generated ones.</summary>
    public required bool IsReal { get; init; }

    internal EvaluationSettings ToSettings() =>
        new()
        {
            Samples = Samples,
            Metrics = Metrics,
            FeatureNetwork = FeatureNetwork,
            PerceptualNetwork = PerceptualNetwork,
            Against = Against,
            Seed = Seed,
        };
}
