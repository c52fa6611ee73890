namespace DivCo.Cluster.Sweeps;

/// <summary>Reasons to halt a trial before its last step.</summary>
public enum TrialHalt
{
    /// <summary>The trial isn't halted, or a user stopped it.</summary>
    None,

    /// <summary>Other trials are better. This one may be resumed later.</summary>
    Pause,

    /// <summary>The trial is worse than others and isn't resumed.</summary>
    Stop,

    /// <summary>The trial or the sweep has reached its time limit. The trial resumes if a user raises the limit.</summary>
    Time,
}
