namespace DivCo.Cli.Commands;

/// <summary>A sweep that a call may mean, as <see cref="SameCall"/> sees it.</summary>
/// <param name="Differences">The names of the settings, the code and the data in which the call differs from it.</param>
internal sealed record EarlierSweep(string Id, IReadOnlyList<string> Differences)
{
    public bool IsSame => Differences.Count == 0;

    /// <summary>The differences with which its trials can't continue, such as another batch size.</summary>
    public IReadOnlyList<string> Conflicts { get; init; } = [];

    /// <summary>True if the call's first step computes what that of the sweep did. Null if they can't be compared.</summary>
    public bool? HoldsProof { get; init; }

    /// <summary>True if rows or weights differ, although the code, the files and the environment don't.</summary>
    public bool MayLackSeed { get; init; }

    /// <summary>True if it has succeeded or diverged, so that nothing is left to train.</summary>
    public bool IsFinished { get; init; }

    public bool IsRunning { get; init; }

    public bool HasFailed { get; init; }

    /// <summary>True if it has a checkpoint, a result, or the trials of another sweep.</summary>
    public bool HasWork { get; init; }

    public int Steps { get; init; }

    /// <summary>The time of its newest checkpoint. Null if it has none.</summary>
    public DateTimeOffset? SavedAt { get; init; }

    public DateTimeOffset SubmittedAt { get; init; }

    /// <inheritdoc cref="Cluster.Trials.SweepCall.Continues"/>
    public string? Continues { get; init; }

    /// <summary>True if it hasn't trained anything itself, because the check of its kept trials was interrupted or has failed.</summary>
    public bool IsUnchecked { get; init; }
}
