namespace DivCo.Cluster.Trials;

public enum TrialPhase
{
    /// <summary>The trial waits for devices.</summary>
    Queued,

    /// <summary>The trial has devices. Its workers get ready, train, or wait for more workers.</summary>
    Running,
    Stopped,
    Succeeded,
    Failed,

    /// <summary>
    /// Other trials are better. The trial has a checkpoint but no devices, and may be resumed. Only the sweep uses this phase.
    /// </summary>
    Paused,
}
