using System.Text.Json.Serialization;
using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The stored state of a sweep: everything that its decisions depend on. Each
/// decision is saved here before it's carried out. See <see cref="SweepRecord"/>.
/// </summary>
public sealed record CoordinatorState
{
    /// <summary>The complete spec, with defaults applied. Null if no sweep was submitted under this id.</summary>
    public SweepSpec? Spec { get; init; }

    /// <summary>
    /// The identity that this record shares with the sweep's folder, see <see cref="Formats.SweepClaim"/>. Null if the sweep has no record here.
    /// </summary>
    public string? Identity { get; init; }

    public DateTimeOffset SubmittedAt { get; init; }

    /// <summary>The <see cref="SubmittedAt"/> of the first sweep whose trials this one has kept. Null if it has no <see cref="KeptTrials"/>.</summary>
    public DateTimeOffset? FirstSubmittedAt { get; init; }

    /// <summary>Name of the user who submitted the sweep. Null if it's unknown, because records were lost.</summary>
    public string? SubmittedBy { get; init; }

    /// <summary>Team of the user who submitted the sweep, from the user's token. Null if the token has no team.</summary>
    public string? Team { get; init; }

    /// <summary>Null if no operator has stopped anything in another user's sweep.</summary>
    public OperatorHold? Hold { get; init; }

    public SweepPhase Phase { get; init; } = SweepPhase.Running;

    public string Reason { get; init; } = "";

    /// <summary>Why the sweep has to stop. Null if it continues.</summary>
    public string? StopReason { get; init; }

    /// <summary>The trials. They are stored separately, see <see cref="SweepBatch"/>.</summary>
    [JsonIgnore]
    public IReadOnlyList<TrialRecord> Trials { get; init; } = [];

    /// <summary>Checkpoints that the sweep no longer keeps. Their folders still have to be deleted.</summary>
    public IReadOnlyList<DroppedCheckpoint> CheckpointsToDelete { get; init; } = [];

    /// <summary>Trace context of the span in which the sweep was submitted or last resumed. Null if the sweep isn't traced.</summary>
    public string? Trace { get; init; }

    /// <summary>True if the sweep was deleted. Its id is free for a new sweep.</summary>
    public bool IsDeleted { get; init; }

    /// <summary>
    /// True if a user allowed trials to continue from checkpoints of another hardware
    /// class, or whose proofs fail. The weights then can't be reproduced bit for bit.
    /// </summary>
    public bool Inexact { get; init; }

    /// <summary>The hashes of the last changes that had a <see cref="RequestId"/>, oldest first.</summary>
    public IReadOnlyList<string> AppliedRequests { get; init; } = [];

    /// <summary>
    /// Time of the last decision. Time limits are checked against this time, not against the clock, so that decisions can be replayed.
    /// </summary>
    public DateTimeOffset DecidedAt { get; init; }

    /// <summary>When the sweep started or last resumed. Null if the sweep isn't running.</summary>
    public DateTimeOffset? RunningSince { get; init; }

    /// <summary>Total running time of the sweep, without the period that began at <see cref="RunningSince"/>.</summary>
    public TimeSpan RunTime { get; init; }

    /// <summary>Number of times that the repeats of <c>confirm</c> have trained on after their verdict. Each time gives another test.</summary>
    public int Retests { get; init; }

    /// <summary>True until all <see cref="KeptTrials"/> have passed their check.</summary>
    public bool ChecksKeptTrials { get; init; }

    /// <summary>The <see cref="Formats.MetricVersion.Current"/> with which the sweep began.</summary>
    public int MetricsVersion { get; init; }

    /// <summary>False for a stored sweep that has ranked each trial by its last measurement. It keeps that ranking.</summary>
    public bool RanksByBest { get; init; }

    /// <summary>True if the goal is the default one, and the client hasn't run the loop to see whether it validates.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool HasUncheckedGoal { get; init; }
}

/// <summary>A checkpoint that the sweep no longer keeps. Its folder has to be deleted.</summary>
public sealed record DroppedCheckpoint(int Trial, string Name);

internal static class SweepPhases
{
    /// <summary>Returns true if a trial is training, or will train as soon as it has devices.</summary>
    public static bool IsLive(this TrialPhase phase) => phase is TrialPhase.Queued or TrialPhase.Running;

    public static IEnumerable<TrialRecord> Live(this CoordinatorState state) => TrialList.From(state.Trials).Live;

    /// <summary>Returns the state with these trials instead of those with the same indices. New trials are added at the end.</summary>
    public static CoordinatorState With(this CoordinatorState state, IEnumerable<TrialRecord> changed) =>
        changed.ToList() is { Count: > 0 } trials
            ? state with
            {
                Trials = TrialList.From(state.Trials).With(trials),
            }
            : state;

    /// <summary>Lists the code and the arguments of the search and of all trials, at the places of the sweep's latest call.</summary>
    public static IEnumerable<CodeInput> ListCodeInputs(this CoordinatorState state, SweepCall? call) =>
        state
            .Trials.Select(trial => CodeInput.ToSpec(trial.Parameters.Fields))
            .Prepend(state.Spec ?? new())
            .SelectMany(spec => CodeInput.List(call?.Locate(spec) ?? spec));

    /// <summary>Returns true if nothing is left to decide or to delete.</summary>
    public static bool IsAtRest(this CoordinatorState state) =>
        state.Spec is null || (state.Phase.HasEnded() && state.CheckpointsToDelete.Count == 0);

    /// <summary>Returns true if a trial waits for a decision that no user has made yet.</summary>
    public static bool NeedsDecision(this CoordinatorState state, TrialRecord trial) =>
        trial is { Phase: TrialPhase.Queued, Stop: false }
        && trial.Report.Conflict switch
        {
            TrialConflict.NotExact => !state.Inexact,
            TrialConflict.Unusable => true,
            TrialConflict.None => false,
        };

    public static bool HasEnded(this SweepPhase phase) =>
        phase is SweepPhase.Stopped or SweepPhase.Succeeded or SweepPhase.Failed;
}
