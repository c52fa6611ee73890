using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>Writer of a loop's <see cref="StepBatch"/>.</summary>
public static class LoopBatch
{
    /// <summary>Writes rows of a step's own Dataset, which a new child reads.</summary>
    /// <param name="step">Counted from 1.</param>
    /// <param name="trained">One of the trial's checkpoints. Null if it has none.</param>
    /// <param name="differs">Called if the Dataset isn't that of <paramref name="trained"/>.</param>
    /// <exception cref="ChildException">The child can't start, or the user's code has failed.</exception>
    public static StepBatch Write(
        FileStream file,
        TrainingConfig config,
        ChildHost host,
        int step,
        WrittenCheckpoint? trained,
        Action<string> differs
    )
    {
        using var python = PythonStep.Open(config, host, host.Kill);
        var known = trained is null ? null : PythonStepOutline.Read(trained.Path, trained.Manifest).Rows;
        if (known is not null && known != python.Definition.Rows?.Fingerprint)
        {
            differs("its Dataset has other examples than in the training");
        }

        var batches = PythonStepBatches.Create(config, python);
        var shards = Enumerable.Range(0, config.DataShards).Select(shard => batches.Get(step - 1, shard));
        var names = python.Child.Call(new DatasetRole.WriteBatches(file.SafeFileHandle, [.. shards]));
        return new(names, Shards: null);
    }
}
