namespace DivCo.Cli.Commands;

/// <summary>A sweep with the name and the training of a call, as <see cref="SameCall"/> sees it.</summary>
/// <param name="Differences">The names of the code and the data in which the call differs from it.</param>
internal sealed record EarlierSweep(string Id, IReadOnlyList<string> Differences)
{
    /// <summary>False if the call has more steps, or other settings that don't change the weights of a step.</summary>
    public bool HasSameSettings { get; init; } = true;

    /// <summary>True if the call's first step computes what that of the sweep did. Null if they can't be compared.</summary>
    public bool? HoldsProof { get; init; }

    /// <summary>True if rows or weights differ, although the code, the files and the environment don't.</summary>
    public bool MayLackSeed { get; init; }

    public bool IsFinished { get; init; }

    public int Steps { get; init; }

    /// <summary>The time that all its trials have trained, including the steps that they took from other sweeps.</summary>
    public TimeSpan TrainingTime { get; init; }

    /// <summary>The time of its newest checkpoint. Null if it has none.</summary>
    public DateTimeOffset? SavedAt { get; init; }

    /// <inheritdoc cref="Cluster.Trials.SweepCall.Continues"/>
    public string? Continues { get; init; }

    /// <inheritdoc cref="Cluster.Trials.SweepCall.Replaces"/>
    public string? Replaces { get; init; }

    /// <summary>True if it hasn't trained anything itself, because the check of its kept trials was interrupted or has failed.</summary>
    public bool IsUnchecked { get; init; }

    /// <summary>False if a new sweep wouldn't take its trials for equal ones, even without differences.</summary>
    public bool IsReusable { get; init; } = true;
}
