namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>One atomic event of the model.</summary>
/// <param name="Actor">Index of the worker, message or activation to which the event happens.</param>
/// <param name="Other">Index of a second worker in the event, such as the one whose answer is lost.</param>
internal readonly record struct Move(MoveKind Kind, int Actor = 0, int Other = 0);

internal enum MoveKind
{
    /// <summary>An activation polls all workers, then decides what the trial does next.</summary>
    Look,

    /// <summary>Like <see cref="Look"/>, but the answer of one worker is lost.</summary>
    LookWithout,

    /// <summary>Like <see cref="Look"/>, but an older answer of one worker arrives after a newer one.</summary>
    LookBack,

    /// <summary>Like <see cref="Look"/>, but after all deadlines of the current phase have passed.</summary>
    LookLate,

    /// <summary>Like <see cref="LookLate"/>, but one worker hasn't answered in all that time, because it's dead, paused or disconnected.</summary>
    LookPast,

    Activate,
    ActivationDies,
    Deliver,
    Commit,
    LoseAPeer,

    Complete,
    Leave,
    ReceiveHalf,
    ReceiveRest,
    LoseTheSource,
    Load,
    ThreadFails,
    WorkerDies,
    Drain,
    Lease,
    WriteCheckpoint,
}
