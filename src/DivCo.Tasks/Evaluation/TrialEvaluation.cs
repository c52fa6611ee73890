using DivCo.Api.V1;
using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Evaluation;

/// <summary>Settings for evaluating a trial while it trains, on its own workers. They must be the same on all workers.</summary>
/// <param name="Every">Number of steps between evaluations, which happen at checkpoints. The last step is always evaluated.</param>
/// <param name="Test">The test split.</param>
/// <param name="CacheFolder">Folder of the real images' features. Several processes can share it.</param>
public sealed record TrialEvaluation(int Every, EvaluationSettings Settings, Dataset Test, string CacheFolder)
{
    /// <summary>Parses the evaluation settings of a trial. Null if the trial isn't evaluated.</summary>
    /// <param name="test">Opens the test split of the trial's data set.</param>
    /// <param name="cacheFolder">Folder of the real images' features.</param>
    /// <param name="locate">Converts the value of a field such as <c>evaluation.features</c> to the path of the network's file.</param>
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
                new EvaluationSettings
                {
                    Samples = evaluation.HasSamples ? evaluation.Samples : EvaluationSettings.UsualSamples,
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
}
