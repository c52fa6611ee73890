namespace DivCo.Cluster.Trials;

/// <summary>The reason why a device's thread stopped.</summary>
internal enum QuorumExit
{
    Completed,
    Stopped,

    /// <summary>The worker has copied or loaded a state with the right hash.</summary>
    Received,

    /// <summary>The trial cancelled the action.</summary>
    Halted,

    /// <summary>The worker lost the connection to a peer, or rejected what the peer sent or a checkpoint contained. It keeps its state.</summary>
    PeerLost,

    /// <summary>
    /// The worker's GPU has run short of memory, its step's Python has failed, it lacks a package or data, or the workers' states differ. The worker reports its state,
    /// as after <see cref="PeerLost"/>.
    /// </summary>
    Interrupted,

    /// <summary>The spec doesn't fit the trial's data or networks, or libtorch refuses an operator.</summary>
    Refused,

    /// <summary>Like <see cref="Refused"/>, because the trial has skipped too many updates or its state isn't finite.</summary>
    Diverged,

    /// <summary>Like <see cref="Refused"/>, because the loop doesn't report its sweep's goal.</summary>
    LacksGoal,

    /// <summary>Any other failure. The worker's state is discarded.</summary>
    Failed,
}
