using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>Values of a trial's <c>task</c>.</summary>
public static class TaskKinds
{
    public const string ClassConditional = "class_conditional";
    public const string Paired = "paired";
    public const string Unpaired = "unpaired";
    public const string Tensors = "tensors";

    /// <summary>
    /// Returns the number of updates (optimizer steps) in each training step. Workers count their progress in updates, users see training steps.
    /// </summary>
    /// <param name="trial">A trial whose defaults are set.</param>
    public static int UpdatesPerStep(TrialSpec trial) => TrainingWay.Of(trial).CountUpdates(trial);
}
