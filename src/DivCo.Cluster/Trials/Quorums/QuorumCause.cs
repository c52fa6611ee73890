namespace DivCo.Cluster.Trials;

/// <summary>The reason why a new quorum is formed, as a label for metrics. If several apply, the first in this list is used.</summary>
internal enum QuorumCause
{
    /// <summary>The first quorum of a run.</summary>
    First,

    /// <summary>A member found that the trial can't be trained as specified. Another attempt would fail too.</summary>
    Refused,

    /// <summary>A member failed because of its own error.</summary>
    Failed,

    /// <summary>A member's silo is gone.</summary>
    Lost,

    /// <summary>Members cannot reach each other.</summary>
    PeerLost,

    /// <summary>A member does not answer.</summary>
    Silent,

    /// <summary>A member did not get the state in time.</summary>
    SyncTimeout,

    /// <summary>Members were ready or finished, but with different states.</summary>
    Diverged,

    /// <summary>A member's silo is shutting down, or the trial gives devices back.</summary>
    Leave,

    /// <summary>A device was added.</summary>
    Join,

    /// <summary>Workers already know a later quorum epoch than the trial's record.</summary>
    Superseded,
}
