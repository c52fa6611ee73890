using DivCo.Cluster.Devices;
using DivCo.Sweeps.Settings;
using TrialSpec = DivCo.Api.V1.TrialSpec;

namespace DivCo.Cluster.Trials;

/// <summary>The training state from which a quorum starts: the state of a worker, a checkpoint, or the untrained state.</summary>
/// <param name="Commit">The last update in this state. All members must have this state before they train.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record QuorumSource(Device? Member, CheckpointEntry? Checkpoint, QuorumCommit Commit)
{
    public static readonly QuorumSource Beginning = new(null, null, QuorumCommit.Beginning);

    /// <summary>Returns the state at a trial's start, which every worker can create by itself. It has steps if it comes from another trial.</summary>
    public static QuorumSource StartOf(TrialSpec trial) =>
        new(
            null,
            null,
            new QuorumCommit(0, (long)TaskKinds.UpdatesPerStep(trial) * StartFields.GetFirstStep(trial), "")
        );

    /// <summary>
    /// Creates a source from a checkpoint. The state's hash isn't known yet. The members
    /// report it after they have loaded the checkpoint, and the trial compares their hashes.
    /// </summary>
    public static QuorumSource FromCheckpoint(CheckpointEntry checkpoint, int updatesPerStep) =>
        new(null, checkpoint, new QuorumCommit(checkpoint.Epoch, (long)updatesPerStep * checkpoint.Step, ""));

    public override string ToString() =>
        this switch
        {
            { Member: not null } => $"{Commit}, held by {Member.Id}",
            { Checkpoint: not null } => $"the checkpoint {Checkpoint.Name}",
            { Commit.Updates: > 0 } => "the weights of another trial",
            _ => "the beginning",
        };
}
