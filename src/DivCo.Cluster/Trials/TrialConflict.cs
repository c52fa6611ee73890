namespace DivCo.Cluster.Trials;

/// <summary>The reasons why a trial waits for a user's decision.</summary>
public enum TrialConflict
{
    None,

    /// <summary>The newest checkpoint needs another hardware class, or another build has trained it and its proof fails. --inexact helps.</summary>
    NotExact,

    /// <summary>The checkpoints are gone or damaged, or this trial can't read them.</summary>
    Unusable,
}
