namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>
/// Bounds of one search: the number of workers, the number of faults of each kind, and the last update and epoch. An epoch is the time in
/// which a trial trains with the same set of workers.
/// </summary>
internal sealed record ModelOptions
{
    /// <summary>Number of workers in epoch 1, which is already running when the search starts.</summary>
    public int Members { get; init; } = 2;

    /// <summary>Number of devices that join the trial's lease later.</summary>
    public int Joiners { get; init; }

    public int Min { get; init; } = 1;

    /// <summary>The trial ends after this many updates.</summary>
    public int Updates { get; init; } = 3;

    /// <summary>Last epoch of the search. Decisions that would begin a later epoch are ignored.</summary>
    public int Epochs { get; init; } = 3;

    /// <summary>Number of times that a worker process dies and restarts without any state.</summary>
    public int Crashes { get; init; } = 1;

    /// <summary>Number of times that a device thread throws.</summary>
    public int Failures { get; init; }

    public int Drains { get; init; }

    /// <summary>Number of times that an activation of the trial dies, or that a second one starts while the first is still running.</summary>
    public int Activations { get; init; } = 1;

    /// <summary>
    /// True if the same update gives different bits in different epochs, as on
    /// nondeterministic devices. Even then, all workers must end up with the same history.
    /// </summary>
    public bool BitsDependOnEpoch { get; init; } = true;

    /// <summary>True if an older answer of a worker may arrive after a newer one.</summary>
    public bool LateReports { get; init; }

    public Mutation Mutation { get; init; }

    public int Workers => Members + Joiners;
}

/// <summary>Simpler versions of the quorum protocol that look correct but aren't. The search must find a counterexample for each.</summary>
internal enum Mutation
{
    None,

    /// <summary>A worker confirms the command Halt immediately, while its thread may still commit an update.</summary>
    AnswersBeforeTheThreadLeft,

    /// <summary>
    /// A lagging worker overwrites its state with the received one. If the stream breaks halfway, the worker treats the mixed state as its old one.
    /// </summary>
    CopiesInPlace,

    /// <summary>An interrupted step is repeated from its first update, although some of its updates were already committed.</summary>
    RedoesTheStep,

    /// <summary>The trial sends commands before it writes its record.</summary>
    SendsBeforeItWrites,

    /// <summary>The first worker that answered sends its state to the others, even if another one is ahead.</summary>
    TakesAnySource,

    /// <summary>Workers without a state get that of a surviving worker, even if the last checkpoint is much newer.</summary>
    SurvivorsBeatCheckpoints,

    /// <summary>Workers execute commands of an old epoch, although they have already agreed to a newer one.</summary>
    BreaksItsPromise,

    /// <summary>The member with the most updates sends its state to the others, even if another member has updates from a newer epoch.</summary>
    ComparesCountsOnly,

    /// <summary>A member starts training as soon as it has the state, without waiting for the other members.</summary>
    StartsWithoutTheOthers,
}
