using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>A state of a Python step from which to make samples, with its verified weights in memory.</summary>
/// <param name="Step">Number of completed steps.</param>
/// <param name="Frozen">The checksums of the tensors that the training hasn't changed. <paramref name="Weights"/> may lack them.</param>
/// <param name="OpenOptimizer">
/// Returns the file with the rest of the model's state, or null if it has none. It may throw a <see cref="CheckpointException"/>, and needs trust.
/// </param>
internal sealed record PythonStepCheckpoint(
    int Step,
    IReadOnlyDictionary<string, string> Frozen,
    TensorFile Weights,
    Func<TensorFile?> OpenOptimizer
) : IDisposable
{
    /// <exception cref="CheckpointException">A file is missing or damaged.</exception>
    public static PythonStepCheckpoint Read(string folder, CheckpointManifest manifest, TrainingConfig config)
    {
        var outline = PythonStepOutline.Read(folder, manifest);
        var weights = TensorFile.Read(folder, CheckpointReader.WeightsFile, manifest);
        return new(manifest.Step, outline.Frozen, weights, OpenOptimizer);

        TensorFile? OpenOptimizer()
        {
            if (!outline.HasDeclaredState)
            {
                return null;
            }

            PythonCheckpoint.RequireTrust(manifest, config);
            return TensorFile.Read(folder, CheckpointReader.OptimizerFile, manifest);
        }
    }

    /// <summary>Returns a state in memory. Its files must stay open until the result is disposed.</summary>
    public static PythonStepCheckpoint Share(int step, IReadOnlyDictionary<string, string> frozen, StateFiles files) =>
        new(step, frozen, files.Weights.Share(), files.Optimizer.Share);

    public void Dispose() => Weights.Dispose();
}
