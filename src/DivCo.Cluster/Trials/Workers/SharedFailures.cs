using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>The failures that mean the same for a built-in task and for a loop.</summary>
internal static class SharedFailures
{
    /// <summary>Returns what this server lacks, if another one may be able to train the trial. Otherwise null.</summary>
    public static WorkerFitness? FindUnfitness(Exception failure) =>
        failure switch
        {
            // The test of a module can miss a lack, such as a file that only real images need.
            EvaluationException { InnerException: ChildException { IsMissing: true } } => new()
            {
                Lack = failure.Message,
            },
            TrainingConfigException { IsFailedUpgrade: true } => new()
            {
                Lack = failure.Message,
                IsFailedUpgrade = true,
            },
            _ => null,
        };

    /// <summary>Returns how an action ends after a failure that the trial's settings or files explain. Null for any other.</summary>
    public static (QuorumExit Exit, string Reason)? Classify(Exception failure) =>
        failure switch
        {
            TrainingConfigException { InnerException: not (IOException or UnauthorizedAccessException) } => (
                QuorumExit.Refused,
                failure.Message
            ),
            DivergedException => (QuorumExit.Diverged, failure.Message),
            StoredFileException => (QuorumExit.Failed, failure.Message),
            EvaluationException => (QuorumExit.Refused, $"evaluation: {failure.Message}"),
            _ => null,
        };
}
