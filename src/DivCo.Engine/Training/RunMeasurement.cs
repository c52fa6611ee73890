using DivCo.Engine.Checkpoints;

namespace DivCo.Engine.Training;

/// <summary>
/// The part of a run that gives its checkpoints their metrics and pictures. A built-in task computes them from samples, and a user's loop has its own
/// validation. Unless a method says otherwise, all ranks must call it.
/// </summary>
public abstract class RunMeasurement : IDisposable
{
    /// <summary>Prepares the run's first step.</summary>
    public virtual void Begin() { }

    /// <summary>Follows each step, before its checkpoint is saved.</summary>
    public virtual void Follow(DueWork due) { }

    /// <summary>Measures the current state, and reports its checkpoint.</summary>
    /// <param name="saved">Completes when the checkpoint is on disk. Null on all ranks but 0.</param>
    public abstract void Measure(Task<WrittenCheckpoint?>? saved, bool isLast);

    /// <summary>Gives a checkpoint of an earlier run the results that it lacks, and reports it. Only rank 0 calls it.</summary>
    /// <param name="found">The checkpoint as it was on disk. Null if this run has saved it.</param>
    public abstract void Complete(Task<WrittenCheckpoint?> saved, int step, WrittenCheckpoint? found);

    /// <summary>Follows the last call of <see cref="Complete"/>.</summary>
    public virtual void EndCompletion() { }

    public virtual void Dispose() => GC.SuppressFinalize(this);
}
