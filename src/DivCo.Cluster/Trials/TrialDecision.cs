using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>The facts that a trial's decision is based on.</summary>
/// <param name="Lease">The devices on which the trial may train now. Null if it has none.</param>
/// <param name="Pool">The reason why the trial has no devices, as shown to users.</param>
/// <param name="Quorum">The workers on the leased devices. Null until the lease is saved in the trial's record.</param>
internal sealed record TrialView(Lease? Lease, string Pool, QuorumView? Quorum, DateTimeOffset Now)
{
    /// <summary>The kind of reason that <see cref="Pool"/> names. Null if the trial has devices.</summary>
    public WaitCause? Wait { get; init; }

    public TrialConflict Conflict { get; init; }

    /// <summary>
    /// The training state from which a new run on a single device starts. Null if the trial
    /// has several devices, or must first find out which worker has the newest state.
    /// </summary>
    public QuorumSource? Alone { get; init; }

    /// <summary>All devices of the cluster. Empty unless the trial has only <see cref="WaitCause.UnfitServers"/>, or keeps running out of memory.</summary>
    public IReadOnlyList<Device> Announced { get; init; } = [];

    /// <inheritdoc cref="DeviceRequest.ArrivedAt"/>
    public DateTimeOffset? ArrivedAt { get; init; }

    /// <inheritdoc cref="Assignment.PauseReason"/>
    public string? PauseReason { get; init; }

    /// <inheritdoc cref="Assignment.IsPreempted"/>
    public bool IsPreempted { get; init; }

    /// <inheritdoc cref="Assignment.Surplus"/>
    public IReadOnlyList<string> Surplus { get; init; } = [];

    /// <inheritdoc cref="Assignment.SurplusTaker"/>
    public string? SurplusTaker { get; init; }

    public static TrialView Create(PoolAnswer answer, QuorumView? quorum, DateTimeOffset now) =>
        new(answer.Lease, answer.Wait?.Reason ?? "", quorum, now)
        {
            Wait = answer.Wait?.Cause,
            ArrivedAt = answer.ArrivedAt,
            PauseReason = answer.PauseReason,
            IsPreempted = answer.IsPreempted,
            Surplus = answer.Surplus,
            SurplusTaker = answer.SurplusTaker,
        };

    /// <summary>Returns the view of a trial that must not have devices, because it can't continue from its checkpoints.</summary>
    public static TrialView Blocked(ResumePoint resume, DateTimeOffset now) =>
        new(null, resume.Problem!, null, now) { Wait = WaitCause.Problem, Conflict = resume.Conflict };
}

/// <summary>
/// A trial's next decision. The grain saves <paramref name="State"/>, carries
/// out the actions in the other properties, and then saves <see cref="Done"/>.
/// </summary>
/// <param name="State">The new state. It's the same object as the current state if there is nothing to save.</param>
/// <param name="Reason">What the trial does or waits for, as shown to users. Empty to show the reason in <paramref name="State"/>.</param>
internal sealed record TrialDecision(TrialState State, string Reason)
{
    /// <summary>Devices to give back to the pool. Their workers delete the trial's state.</summary>
    public IReadOnlyList<Device> Dismiss { get; init; } = [];

    /// <summary>True if the dismissed workers save their state first, because no quorum could write a last checkpoint.</summary>
    public bool WorkersSave { get; init; }

    /// <summary>True if the trial leaves the device pool. It then returns its lease, or gives up its place in the queue if it has no lease.</summary>
    public bool LeavesPool { get; init; }

    /// <summary>True if the trial only returns its lease, and waits for other devices.</summary>
    public bool KeepsPlace { get; init; }

    public IReadOnlyList<QuorumCommand> Commands { get; init; } = [];

    /// <summary>
    /// The state to save after all actions were carried out. Null if there is none.
    /// If a crash prevents saving it, the trial makes the same decision again.
    /// </summary>
    public TrialState? Done { get; init; }

    /// <summary>Why the trial forms a new quorum (set of workers). Null if it doesn't form one.</summary>
    public QuorumCause? Cause { get; init; }

    /// <summary>
    /// Why workers can't write their output, for example because the disk is full. Training pauses until they can. Null if there is no such problem.
    /// </summary>
    public Blocker? Blocker { get; init; }

    /// <inheritdoc cref="QuorumDecision.Warning"/>
    public string? Warning { get; init; }

    /// <summary>True if the trial can't continue until it gets devices, or until its workers have read their images.</summary>
    public bool IsWaiting { get; init; }

    /// <inheritdoc cref="QuorumDecision.IsShort"/>
    public bool IsShort { get; init; }

    /// <summary>The kind of wait that <see cref="Reason"/> names. Null if there is none, or the trial only waits for its own workers.</summary>
    public WaitCause? Wait { get; init; }

    public TrialConflict Conflict { get; init; }
}

/// <summary>The status of a trial, as shown to users.</summary>
/// <param name="Reason">Why the trial is in its current state, in one sentence.</param>
/// <param name="Waiting">Why the trial waits, for example for devices or because a disk is full. Empty if it isn't waiting.</param>
internal sealed record TrialStatus(string Reason, string Waiting)
{
    /// <summary>True if <see cref="Waiting"/> names a problem, such as a full disk. False if the trial only waits for its turn.</summary>
    public bool HasProblem { get; init; }

    public TrialConflict Conflict { get; init; }

    /// <summary>The part of <see cref="Reason"/> about problems that don't keep the trial from training. Null if there are none.</summary>
    public string? Warning { get; init; }

    /// <summary>
    /// Returns the problem that pauses the training. Null if there is none. An unreachable
    /// Redis only delays the trial's decisions: the training continues, so null is returned.
    /// </summary>
    /// <inheritdoc cref="Create"/>
    public static Blocker? FindBlocker(TrialDecision? last, Blocker? writeBlocker) =>
        writeBlocker is { IsRedis: false } ? writeBlocker : last?.Blocker;

    /// <param name="last">The last decision. Null if there is none yet.</param>
    /// <param name="writeBlocker">The problem that kept the trial's grain from writing. Null if there was none.</param>
    /// <param name="checkpointWarning">Checkpoints that aren't used, and the reasons. Empty if all are used.</param>
    public static TrialStatus Create(
        TrialState state,
        TrialDecision? last,
        Blocker? writeBlocker,
        string checkpointWarning
    )
    {
        if (state.Phase.HasEnded())
        {
            return new(state.Reason + checkpointWarning, "");
        }

        if (FindBlocker(last, writeBlocker) is { } blocker)
        {
            return new(
                $"{blocker.Text}; continues when possible{checkpointWarning}",
                $"{blocker.Text}; continues when possible"
            )
            {
                HasProblem = true,
            };
        }

        var reason = last is null or { Reason: "" } ? state.Reason : last.Reason;
        var redis = writeBlocker is null ? "" : "; can't save its decisions, because it can't use Redis";
        var isQueued = state.Phase == TrialPhase.Queued;
        var isWaiting = (last is { IsWaiting: true } || isQueued) && last?.Wait != WaitCause.Undecided;
        var warning = last?.Conflict == TrialConflict.Unusable ? "" : checkpointWarning; // the reason has it
        var warnings = last?.Warning + redis + warning;
        return new(reason + redis + warning, isWaiting ? reason : "")
        {
            Warning = warnings == "" ? null : warnings.TrimStart(';', ' '),
            HasProblem = isWaiting && (writeBlocker is not null || last?.Wait == WaitCause.Problem),
            Conflict = last?.Conflict ?? TrialConflict.None,
        };
    }
}
