namespace DivCo.Engine.Training;

/// <summary>A copy of a replica's state between two steps. A background thread writes it while the training continues.</summary>
public interface ICheckpointContent : IDisposable
{
    /// <summary>Number of completed steps.</summary>
    int Step { get; }

    /// <summary>More files for the checkpoint, by name.</summary>
    IReadOnlyDictionary<string, ReadOnlyMemory<byte>> Files { get; }

    void WriteWeights(Stream destination);

    void WriteOptimizer(Stream destination);
}
