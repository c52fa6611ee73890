using DivCo.Images;
using DivCo.Tasks.Evaluation;

namespace DivCo.Tasks.Gan;

/// <summary>The images and settings with which a built-in task measures its checkpoints. They don't affect the weights.</summary>
public sealed record MeasurementInputs
{
    /// <summary>
    /// The settings of the trial's evaluation. Must be the same on all ranks. Null if the trial isn't evaluated.
    /// </summary>
    public TrialEvaluation? Evaluation { get; init; }

    /// <summary>
    /// Returns the test split, for the pictures and the metrics of checkpoints, or null to use the training data. Called on any thread,
    /// for each checkpoint. It must always return the same.
    /// </summary>
    public Func<CancellationToken, Dataset?> GetHeldOut { get; init; } = _ => null;

    /// <summary>
    /// The reason why checkpoints get no metrics although the trial asks for them. Null if they get metrics, or if the trial doesn't ask for any.
    /// </summary>
    public string? NotEvaluated { get; init; }

    /// <summary>Null to share no results with other trials.</summary>
    public SweepMemo? Memo { get; init; }
}
