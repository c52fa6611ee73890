using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using DivCo.Training.Settings;

namespace DivCo.Training.Evaluation;

/// <summary>Settings for evaluating a trial while it trains, on its own workers. They must be the same on all workers.</summary>
/// <param name="Every">Number of steps between evaluations, which happen at checkpoints. The last step is always evaluated.</param>
/// <param name="Test">The test split.</param>
/// <param name="CacheFolder">Folder of the real images' features. Several processes can share it.</param>
public sealed record TrialEvaluation(int Every, EvaluationSettings Settings, Dataset Test, string CacheFolder)
{
    internal static FieldDefault EveryDefault =>
        new("checkpoint.every")
        {
            OfTrial = FindCheckpointEvery,
            OfSweep = spec => spec.Trial.Evaluation is null ? null : FindCheckpointEvery(spec.Trial),
        };

    internal static FieldRule NetworkRule => UploadFields.EvaluationRule;

    /// <summary>Parses the evaluation settings of a trial. Null if the trial isn't evaluated.</summary>
    /// <param name="test">Opens the test split of the trial's data set.</param>
    /// <param name="cacheFolder">Folder of the real images' features.</param>
    /// <param name="locate">Converts the value of a field such as <c>evaluation.features</c> to the path of the network's file.</param>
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
    public static TrialEvaluation? Parse(
        TrialSpec trial,
        Func<Dataset> test,
        string cacheFolder,
        Func<string, string> locate
    )
    {
        return trial.Evaluation is { } evaluation
            ? new TrialEvaluation(
                evaluation.Every,
                TrialSettings.Read<EvaluationSettings>(trial) with
                {
                    FeatureNetwork = FileOf(evaluation.Features),
                    PerceptualNetwork = FileOf(evaluation.Perceptual),
                },
                test(),
                cacheFolder
            )
            : null;

        ModuleFile? FileOf(string value) =>
            value is "" or UploadFields.BuiltIn ? null : ModuleFile.Parse(value, locate);
    }

    private static object? FindCheckpointEvery(TrialSpec trial) => ParameterPath.Get(trial, CheckpointSteps.Path);
}
