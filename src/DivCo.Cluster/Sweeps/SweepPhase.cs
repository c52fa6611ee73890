namespace DivCo.Cluster.Sweeps;

public enum SweepPhase
{
    Running,
    Stopping,
    Stopped,
    Succeeded,
    Failed,
}
