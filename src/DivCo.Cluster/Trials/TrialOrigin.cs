using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// A checkpoint that another trial of the same sweep starts from. The hash of the checkpoint's state is
/// part of the new trial's hash, so trials that start from different checkpoints have different hashes.
/// </summary>
/// <param name="Trial">Index of the trial that wrote the checkpoint.</param>
/// <param name="Checkpoint">Name of the checkpoint's folder.</param>
public sealed record TrialOrigin(int Trial, string Checkpoint, int Step, string StateSha256)
{
    /// <summary>Returns the new trial's value of the field <c>origin</c>.</summary>
    internal string Format() => StartFields.FormatOrigin(Step, StateSha256);
}
