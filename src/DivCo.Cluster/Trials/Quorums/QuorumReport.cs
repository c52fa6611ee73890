using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>A worker's answer to any command or query of its trial.</summary>
/// <param name="Incarnation">
/// Random id that the worker's process chose when it started. If the id has
/// changed, the trial knows that the worker has lost its state and its promises.
/// </param>
/// <param name="Promised">
/// The latest quorum epoch for which the trial asked this worker to halt. The worker makes no more updates for earlier epochs.
/// </param>
/// <param name="Commit">
/// The last update in the worker's state. While the worker trains, this is the update that it started from. Null if the worker has no state.
/// </param>
/// <param name="Leaving">True if the worker's silo is shutting down, so that the next quorum forms without this worker.</param>
/// <param name="LostPeer">Device id of the peer that the worker can't reach any more, in phase <see cref="QuorumMemberPhase.PeerLost"/>.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record QuorumReport(
    string Incarnation,
    uint Promised,
    QuorumMemberPhase Phase,
    QuorumCommit? Commit,
    bool Leaving,
    string? LostPeer,
    string Reason
)
{
    /// <summary>
    /// Why the worker can't write its output, for example because the disk is full. Training
    /// pauses until it can; this doesn't count as a failure. Null if there is no such problem.
    /// </summary>
    public Blocker? Blocker { get; init; }

    /// <summary>Something that makes the worker slower, but doesn't stop it. Completes a sentence that starts with the worker. Null if there is nothing.</summary>
    public string? Warning { get; init; }

    /// <summary>
    /// Number of updates that the worker has finished so far. Unlike <see cref="Commit"/>, it also changes while the worker trains.
    /// </summary>
    public long Updates { get; init; }

    /// <summary>The worker's progress in reading its images, or in checking another build's checkpoint. Empty if there is none to show yet, and null afterwards.</summary>
    public string? Reading { get; init; }

    /// <summary>True until the worker has tried to create its networks. If it joined earlier, the others would wait for that.</summary>
    public bool IsPreloading { get; init; }

    /// <summary>The number of further workers for which the machine has main memory. Null unless the worker trains as rank 0 of a trial that may grow.</summary>
    public int? Room { get; init; }

    /// <summary>Null until the worker has created a Python step, or has found that it lacks something.</summary>
    public WorkerFitness? Fitness { get; init; }

    /// <summary>Number of steps in one pass over the data. Null until the worker has opened them, or if they have no length.</summary>
    public double? StepsPerEpoch { get; init; }

    /// <summary>True if the worker refuses to train, because the training has diverged.</summary>
    public bool HasDiverged { get; init; }

    /// <summary>True if the worker refuses to train, because the loop doesn't report its sweep's goal.</summary>
    public bool LacksGoal { get; init; }

    /// <summary>Returns true if this report differs from an earlier one. Ignores the number of updates and the room, which change all the time.</summary>
    public bool IsNews(QuorumReport? before) =>
        this != (before is null ? null : before with { Updates = Updates, Room = Room });
}
