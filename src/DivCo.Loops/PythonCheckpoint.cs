using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>The checks of a Python step's checkpoint that run no code.</summary>
public static class PythonCheckpoint
{
    /// <summary>Returns why a checkpoint's weights aren't those that its trial has validated. Null if they are.</summary>
    /// <exception cref="CheckpointException">The checkpoint is damaged.</exception>
    public static string? FindMismatch(string folder, CheckpointManifest manifest) =>
        PythonStepOutline.Read(folder, manifest).Warning is { } warning ? ChildFinding.CleanWarning(warning) : null;

    /// <summary>Returns true if a folder has the checkpoint of a Python step.</summary>
    public static bool Exists(string folder) => File.Exists(Path.Combine(folder, CheckpointReader.StepFile));

    /// <summary>Throws unless a step may decode a checkpoint's state. Call it before a step's Python gets the optimizer's file.</summary>
    /// <exception cref="ChildException">The state isn't trusted. Unlike damage, that never makes a trial go back to an earlier checkpoint.</exception>
    internal static void RequireTrust(CheckpointManifest manifest, TrainingConfig config)
    {
        if (config.Step!.Trust.FindRefusal([manifest.DescribeState()]) is { } refusal)
        {
            throw ChildException.Missing(refusal);
        }
    }

    /// <summary>Returns the state of the checkpoint in a folder. Null if it's no readable checkpoint of a Python step.</summary>
    public static CodeInput? FindState(string folder)
    {
        try
        {
            return Exists(folder)
                ? CheckpointReader.ReadManifest(folder, trialHash: null, anyName: true).Manifest.DescribeState()
                : null;
        }
        catch (CheckpointException)
        {
            return null;
        }
    }
}
