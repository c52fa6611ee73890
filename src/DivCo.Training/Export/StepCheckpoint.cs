using DivCo.Training.Checkpoints;
using DivCo.Training.PythonSteps;

namespace DivCo.Training.Export;

/// <summary>The checkpoint of a user's step, with its verified weights in memory.</summary>
internal sealed record StepCheckpoint(
    string Folder,
    CheckpointManifest Manifest,
    StepOutline Outline,
    TensorFile Weights
) : IDisposable
{
    /// <exception cref="CheckpointException">A file is missing or damaged.</exception>
    public static StepCheckpoint Read(string folder, CheckpointManifest manifest) =>
        new(
            folder,
            manifest,
            StepOutline.Read(folder, manifest),
            TensorFile.Read(folder, CheckpointReader.WeightsFile, manifest)
        );

    public void Dispose() => Weights.Dispose();
}
