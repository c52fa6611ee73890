using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The settings below <c>trial.evaluation</c>.</summary>
[Setting(
    "evaluation.every",
    "Steps between two evaluations; a multiple of checkpoint.every.",
    Type = typeof(int),
    Min = 1,
    Max = 10_000_000,
    DefaultFrom = nameof(EveryDefault),
    When = nameof(FieldConditions.Evaluation)
)]
[Setting(
    "evaluation.features",
    "Features to compare images by: the built-in ones (ResNet18 for photos), inception.safetensors from python -m divco.features, or your module, such as networks.py:Features.",
    RuleFrom = nameof(NetworkRule),
    WhenAbsent = UploadFields.BuiltIn,
    When = nameof(FieldConditions.Evaluation)
)]
[Setting(
    "evaluation.perceptual",
    "Network for perceptual_diversity: the built-in one (ResNet18 for photos), lpips.safetensors from python -m divco.features, or your module, such as networks.py:Features.",
    RuleFrom = nameof(NetworkRule),
    WhenAbsent = UploadFields.BuiltIn,
    When = nameof(FieldConditions.Evaluation)
)]
[Setting(
    "evaluation.samples",
    "Number of images that are generated and compared with the validation images.",
    Type = typeof(int),
    Min = MinSamples,
    Max = 50_000,
    Default = 2000,
    When = nameof(FieldConditions.Evaluation)
)]
public static class EvaluationFields
{
    public const int MinSamples = 100;

    internal static FieldDefault EveryDefault =>
        new("checkpoint.every")
        {
            OfTrial = FindCheckpointEvery,
            OfSweep = spec => spec.Trial.Evaluation is null ? null : FindCheckpointEvery(spec.Trial),
        };

    internal static FieldRule NetworkRule => UploadFields.EvaluationRule;

    private static object? FindCheckpointEvery(TrialSpec trial) => ParameterPath.Get(trial, CheckpointSteps.Path);
}
