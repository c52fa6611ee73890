namespace DivCo.Cli.Commands;

/// <summary>A sweep that a call may mean, as <see cref="SameCall"/> sees it.</summary>
internal sealed record EarlierSweep(string Id)
{
    /// <summary>The names of the code and the data that differ from those of the call, or can't be compared with them.</summary>
    public IReadOnlyList<string> Edits { get; init; } = [];

    /// <summary>The settings of the call with which its trials can't continue, such as another batch size.</summary>
    public IReadOnlyList<string> Conflicts { get; init; } = [];

    /// <summary>The other settings that differ, such as more steps.</summary>
    public IReadOnlyList<string> Additions { get; init; } = [];

    /// <summary>The names of the data that show no difference, but of which divco hasn't compared all.</summary>
    public IReadOnlyList<string> Uncompared { get; init; } = [];

    public bool IsSameTraining => Edits.Count == 0 && Conflicts.Count == 0;

    public bool IsSameCall => IsSameTraining && Additions.Count == 0;

    /// <summary>The <see cref="Edits"/> that another build of divco could have caused, if one has begun it.</summary>
    public IReadOnlyList<string> UpgradeEffects { get; init; } = [];

    public bool MayDifferByUpgrade => Conflicts.Count == 0 && Edits.Count > 0 && Edits.All(UpgradeEffects.Contains);

    /// <summary>True if divco has changed the definition of a metric that the sweep has measured.</summary>
    public bool HasOutdatedMetrics { get; init; }

    /// <summary>True if it has all that the call asks for, apart from its <see cref="Edits"/>.</summary>
    public bool HasResult => IsFinished && Additions.Count == 0 && !HasOutdatedMetrics;

    /// <summary>True if rows or weights differ, although the code, the files and the environment don't.</summary>
    public bool MayLackSeed { get; init; }

    /// <summary>True if it has succeeded or diverged, so that nothing is left to train.</summary>
    public bool IsFinished { get; init; }

    public bool IsRunning { get; init; }

    public bool HasFailed { get; init; }

    /// <summary>True if it has a checkpoint or a result.</summary>
    public bool HasWork { get; init; }

    public int Steps { get; init; }

    public DateTimeOffset SubmittedAt { get; init; }
}
