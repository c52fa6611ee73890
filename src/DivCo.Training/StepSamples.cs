using DivCo.Training.Checkpoints;
using DivCo.Training.Data;

namespace DivCo.Training;

/// <summary>The picture and the sample metrics of the checkpoints of a user's step. The training waits while its child computes them.</summary>
internal sealed class StepSamples(PythonReplica replica, Dataset? heldOut, CancellationToken cancel) : ICheckpointSamples
{
    public (byte[] Png, Dictionary<string, double> Metrics) Compute(WrittenCheckpoint checkpoint)
    {
        using var loan = replica.Python.Borrow(cancel);
        _ = heldOut;
        return ([], []);
    }

    public void Dispose() { }
}
