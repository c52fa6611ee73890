namespace DivCo.Cluster.Trials;

public enum QuorumPhase
{
    /// <summary>No quorum has been formed yet.</summary>
    Idle,

    /// <summary>All workers are asked to halt and to report their last update.</summary>
    Halting,

    /// <summary>The members are chosen. Those that are new or behind copy the state with the most progress.</summary>
    Syncing,

    /// <summary>All members had the same state and were told to train.</summary>
    Running,

    /// <summary>All members made the last update of the training, or stopped on request after the same update.</summary>
    Finished,
}
