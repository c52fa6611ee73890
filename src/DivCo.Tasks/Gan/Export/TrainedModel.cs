using DivCo.Engine.Checkpoints;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan;

/// <summary>The networks of a checkpoint, for generating and evaluating images. The model has no optimizer, so it can't be trained.</summary>
public sealed class TrainedModel : IDisposable
{
    /// <param name="dataset">The data set that provides the conditions, usually the test split.</param>
    /// <param name="path">Path of the checkpoint, for messages.</param>
    /// <param name="device">The device that runs the model.</param>
    /// <exception cref="TrainingConfigException">The config doesn't fit the data set.</exception>
    /// <exception cref="CheckpointException">The checkpoint belongs to other networks. The message names a tensor that doesn't fit.</exception>
    public TrainedModel(
        TrainingConfig config,
        Dataset dataset,
        TrainingSnapshot snapshot,
        string path,
        ComputeDevice device
    )
    {
        TorchRuntime.EnterThread();
        Dataset = dataset;
        Step = snapshot.Step;
        Task = TaskCatalog.CreateBlank(config.WithoutTraining(), dataset, device);
        try
        {
            new CanonicalFile(Task.State).Assign(snapshot.AveragedWeights);
        }
        catch (InvalidDataException e)
        {
            Task.Dispose();
            throw new CheckpointException(CheckpointFault.Foreign, path, e.Message, e);
        }
    }

    public Dataset Dataset { get; }

    /// <summary>Number of completed steps.</summary>
    public int Step { get; }

    internal GanTask Task { get; }

    public void Dispose() => Task.Dispose();
}
