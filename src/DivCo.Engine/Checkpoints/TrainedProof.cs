namespace DivCo.Engine.Checkpoints;

/// <summary>
/// The checksum of a state that the training has reached <see cref="Steps"/> steps after its start, or after a checkpoint. These were real steps, so
/// it covers all shards, their sum and the optimizers, and costs no rehearsal.
/// </summary>
/// <param name="From">The step of that start or checkpoint.</param>
public sealed record TrainedProof(int From, int Step, string Checksum)
{
    /// <summary>An optimizer only uses its own state from its second step on.</summary>
    public const int Steps = 2;
}
