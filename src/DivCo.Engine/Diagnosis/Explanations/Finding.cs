namespace DivCo.Engine.Diagnosis;

/// <summary>The result of examining a skipped update, or a state that isn't finite.</summary>
/// <param name="Step">The step of the update at fault, counted from 1.</param>
/// <param name="Update">Empty if only the step is known.</param>
public sealed record Finding(int Step, string Update, FaultCause Cause)
{
    /// <summary>Null if the update didn't fail again, or if the examination ended early.</summary>
    public Fault? Fault { get; init; }

    /// <summary>The later step of a loop that has applied this step's gradient, and so has spoiled the state. Otherwise null.</summary>
    public int? AppliedIn { get; init; }

    /// <summary>Positions of the guilty rows in the step's whole batch.</summary>
    public IReadOnlyList<int> BadPositions { get; init; } = [];

    /// <summary>A clause that says why the examination is incomplete. Null if it's complete.</summary>
    public string? Blocker { get; init; }
}

/// <summary>The thing on which a failure depends, as experiments show it.</summary>
public enum FaultCause
{
    /// <summary>The examination ended before the answer.</summary>
    Unknown,

    /// <summary>The update is finite when it's computed again.</summary>
    NotRepeated,

    /// <summary>The update is finite with other rows, and its own fail with other random numbers too.</summary>
    Rows,

    /// <summary>The update is finite with other rows, but also with its own and other random numbers.</summary>
    Chance,

    /// <summary>The update fails with other rows too, but is finite with another step's number and random numbers.</summary>
    Step,

    /// <summary>The update now fails even on a batch on which it has trained before.</summary>
    Weights,

    /// <summary>The update fails on every batch that was tried, and has never been finite. Or the setup has made the value.</summary>
    Code,

    /// <summary>The gradient was finite, but applying it has spoiled the state.</summary>
    Optimizer,
}
