namespace DivCo.Training.Settings;

/// <summary>The form of a user's step. A trial's settings don't show it.</summary>
public enum StepForm
{
    /// <summary>No step has reached its device.</summary>
    Unknown,
    Updates,
    Iteration,
}
