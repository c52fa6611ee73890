namespace DivCo.Cluster.Trials;

/// <summary>A worker's phase in the quorum protocol. The device's thread is busy only in Running, Halting and Syncing.</summary>
public enum QuorumMemberPhase
{
    /// <summary>Has received no command yet.</summary>
    Idle,
    Running,

    /// <summary>Promised to halt, but the device's thread is still running and may complete another update.</summary>
    Halting,

    /// <summary>The thread has stopped. The worker's state doesn't change until the worker receives a Prepare command.</summary>
    Halted,

    /// <summary>Copies or loads the state from which the quorum starts.</summary>
    Syncing,

    /// <summary>Has the state from which the quorum starts, and waits for the command to train.</summary>
    Ready,

    /// <summary>Made the last update of the training. The worker keeps its state until the trial frees the device.</summary>
    Completed,

    Stopped,

    /// <summary>Lost the connection to a peer, or can't continue with this quorum for another reason. Has the state after its last update.</summary>
    PeerLost,

    /// <summary>Failed because of its own error. Its state is discarded, never repaired.</summary>
    Failed,

    /// <summary>The trial can't be trained as specified, on any device.</summary>
    Refused,
}
