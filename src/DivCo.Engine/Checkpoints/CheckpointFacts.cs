using DivCo.Engine.Diagnosis;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Checkpoints;

/// <summary>Facts about a snapshot that aren't in its tensors, for the checkpoint's manifest.</summary>
/// <param name="TrialId">Id of the trial, such as <c>fashion-tau/3</c>.</param>
/// <param name="TrialHash">SHA-256 of the resolved trial.</param>
/// <param name="Epoch">Quorum epoch in which the checkpoint is written.</param>
/// <param name="HardwareClass">Device model, library version and settings that affect the bits of the weights.</param>
/// <param name="Metrics">The trial's metrics at this step.</param>
/// <param name="Trial">
/// The resolved trial as JSON, for <c>trial.json</c>. With this file, the checkpoint can be used on its own. Null to leave the file out.
/// </param>
/// <param name="DatasetSha256">SHA-256 of the training data. Null if unknown.</param>
/// <param name="ClassNames">Names of the classes, in order. Null if there are none.</param>
/// <param name="Inexact">True if the trial went on with other hardware or after a failed proof.</param>
/// <param name="Files">Further files by name, such as the step.json of a Python step. Null if there are none.</param>
/// <param name="Preparation">Settings with which the images of an image folder were resized and cropped. Null for other data sets.</param>
public sealed record CheckpointFacts(
    string TrialId,
    string TrialHash,
    uint Epoch,
    string HardwareClass,
    IReadOnlyDictionary<string, double> Metrics,
    string? Trial = null,
    string? DatasetSha256 = null,
    IReadOnlyList<string>? ClassNames = null,
    bool Inexact = false,
    IReadOnlyDictionary<string, ReadOnlyMemory<byte>>? Files = null,
    ImagePreparation? Preparation = null
)
{
    /// <inheritdoc cref="CheckpointManifest.PixelsSha256"/>
    public string? PixelsSha256 { get; init; }

    /// <inheritdoc cref="CheckpointManifest.Skips"/>
    public SkipHistory? Skips { get; init; }

    /// <inheritdoc cref="CheckpointManifest.Timeline"/>
    public Timeline? Timeline { get; init; }

    /// <inheritdoc cref="CheckpointManifest.RecentLoss"/>
    public RecentLoss? RecentLoss { get; init; }

    /// <inheritdoc cref="CheckpointManifest.Summaries"/>
    public IReadOnlyDictionary<string, CurveSummary>? Summaries { get; init; }

    /// <inheritdoc cref="CheckpointManifest.Plateau"/>
    public Plateau? Plateau { get; init; }

    /// <inheritdoc cref="CheckpointManifest.Validation"/>
    public LatestValidation? Validation { get; init; }

    /// <inheritdoc cref="CheckpointManifest.SeededStart"/>
    public SeededStart? SeededStart { get; init; }

    /// <inheritdoc cref="CheckpointManifest.StateDict"/>
    public IReadOnlyList<StateDictEntry>? StateDict { get; init; }

    /// <inheritdoc cref="CheckpointManifest.Approximation"/>
    public string? Approximation { get; init; }

    /// <inheritdoc cref="CheckpointManifest.Proofs"/>
    public IReadOnlyList<TrainedProof>? Proofs { get; init; }

    /// <summary>Signs the state of a Python step. Null for a built-in task, whose state has only numbers.</summary>
    public Trust? Trust { get; init; }
}
