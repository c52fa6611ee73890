namespace DivCo.Cluster.Trials;

/// <summary>A change of a trial that its log and its trace show.</summary>
internal enum TrialTransition
{
    /// <summary>A run begins, and waits for devices.</summary>
    Requested,

    /// <summary>The trial has got devices.</summary>
    Started,

    /// <summary>The trial has given its devices to another one, or to its owner's limit.</summary>
    Preempted,

    /// <summary>The trial has given its devices up for others that suit it better.</summary>
    Moved,

    /// <summary>The trial has lost a worker or its devices, or repeats a step that failed.</summary>
    Interrupted,

    /// <summary>Any other new reason, such as a new set of workers.</summary>
    Changed,

    /// <summary>The run has succeeded, or was stopped.</summary>
    Ended,

    Failed,
}

internal static class TrialTransitions
{
    /// <summary>Returns the transition from one record of a trial to the next. Null if users needn't know of the change.</summary>
    public static TrialTransition? Find(TrialState before, TrialState after)
    {
        if (before.Order?.Run != after.Order?.Run || before.Order?.TrialHash != after.Order?.TrialHash)
        {
            return TrialTransition.Requested;
        }

        var hasNewPhase = before.Phase != after.Phase;
        return after.Phase switch
        {
            TrialPhase.Failed when hasNewPhase => TrialTransition.Failed,
            TrialPhase.Stopped or TrialPhase.Succeeded when hasNewPhase => TrialTransition.Ended,
            TrialPhase.Running when hasNewPhase => TrialTransition.Started,
            TrialPhase.Queued when before is { PauseReason: not null, IsPreempted: true } => TrialTransition.Preempted,
            TrialPhase.Queued when before.PauseReason is not null => TrialTransition.Moved,
            TrialPhase.Queued
            or TrialPhase.Running
            or TrialPhase.Paused
            or TrialPhase.Stopped
            or TrialPhase.Succeeded
            or TrialPhase.Failed => FindOther(),
        };

        TrialTransition? FindOther()
        {
            if (after.Incidents?.Count > (before.Incidents?.Count ?? 0))
            {
                return TrialTransition.Interrupted;
            }

            return hasNewPhase || before.Reason != after.Reason ? TrialTransition.Changed : null;
        }
    }
}
