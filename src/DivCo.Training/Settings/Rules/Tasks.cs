using DivCo.Protocol.V1;

namespace DivCo.Training.Settings;

/// <summary>Values of a trial's <c>task</c>.</summary>
public static class Tasks
{
    public const string ClassConditional = "class_conditional";
    public const string Paired = "paired";
    public const string Unpaired = "unpaired";
    public const string Tensors = "tensors";

    /// <summary>Returns the number of real images that a step takes for each condition. BicycleGAN and DRIT show a second one to a discriminator.</summary>
    public static int ImagesPerCondition(TrialSpec trial) =>
        FieldConditions.IsBicycleGan(trial) || trial is { Task: Unpaired, HasStep: false } ? 2 : 1;

    /// <summary>
    /// Returns the number of updates (optimizer steps) in each training step. Workers count their progress in updates, users see training steps.
    /// </summary>
    /// <param name="trial">A trial whose defaults are set.</param>
    public static int UpdatesPerStep(TrialSpec trial) =>
        trial.Task switch
        {
            // Only the step's file knows its updates. So workers count as if it had the most, and skip the numbers of those that don't run.
            _ when trial.HasStep => PythonStepFields.MaxUpdates,
            // A single update trains discriminators, encoder and generator.
            Paired when !FieldConditions.IsTrainedInTurns(trial) => 1,
            Unpaired when trial.Reconstruction == "cycle" => 2,
            // The content discriminator's updates come first. Three more follow: for the image discriminators, for the translation, and for
            // its diversity.
            Unpaired => trial.ContentUpdates + 3,
            // The discriminator's updates come first, then the generator's.
            _ => (trial.HasDiscriminatorUpdates ? trial.DiscriminatorUpdates : 1) + 1,
        };
}
