using DivCo.Training.Checkpoints;

namespace DivCo.Training;

/// <summary>Computes the pictures and the sample metrics of a run's checkpoints, on a background thread of rank 0.</summary>
internal interface ICheckpointSamples : IDisposable
{
    /// <summary>Returns the results for a checkpoint. They depend only on its files, the data and the trial's settings.</summary>
    /// <exception cref="CheckpointException">The checkpoint is gone or damaged.</exception>
    (byte[] Png, Dictionary<string, double> Metrics) Compute(WrittenCheckpoint checkpoint);
}
