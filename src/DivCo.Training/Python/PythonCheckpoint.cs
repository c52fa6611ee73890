using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The facts that decide whether another trial of the same Python step can continue from a checkpoint. Reading them runs no code.</summary>
public static class PythonCheckpoint
{
    /// <summary>Returns true if a folder has the checkpoint of a Python step.</summary>
    public static bool Exists(string folder) => File.Exists(Path.Combine(folder, CheckpointReader.StepFile));

    /// <exception cref="CheckpointException">The checkpoint's step.json is missing or damaged.</exception>
    public static TrainedNetworks ReadNetworks(WrittenCheckpoint checkpoint)
    {
        var outline = PythonStepOutline.Read(checkpoint.Path, checkpoint.Manifest);
        var defaults = outline.Defaults.ToDictionary(one => one.Key, one => PythonStepFit.ToValue(one.Value));
        foreach (var (path, value) in defaults)
        {
            if (ParameterPath.Find(path) is null || TrialRules.FindError(path, value) is not null)
            {
                throw new CheckpointException(
                    CheckpointFault.Damaged,
                    checkpoint.Path,
                    $"has an impossible default for {Violation.Shorten(path)}"
                );
            }
        }

        return new(outline.Starts, ParameterPath.With(new TrialSpec(), defaults));
    }
}
