namespace DivCo.Cluster.Trials;

internal enum QuorumAction
{
    None,

    /// <summary>Cancel the current action of the device's thread. The worker counts as halted after the thread has stopped.</summary>
    Cancel,

    /// <summary>Copy another worker's state, and check its hash before it replaces the worker's own.</summary>
    Receive,

    /// <summary>Load a checkpoint, or create the untrained state.</summary>
    Load,

    /// <summary>Train from the worker's current state.</summary>
    Train,

    /// <summary>Stop after the current step.</summary>
    Stop,
}
