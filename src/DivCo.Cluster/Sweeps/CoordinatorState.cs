using System.Text.Json.Serialization;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The stored state of a sweep: everything that its decisions depend on. Each
/// decision is saved here before it's carried out. See <see cref="SweepRecord"/>.
/// </summary>
[GenerateSerializer, Immutable]
public sealed record CoordinatorState
{
    /// <summary>The complete spec, with defaults applied. Null if no sweep was submitted under this id.</summary>
    [Id(0)]
    public SweepSpec? Spec { get; init; }

    [Id(1)]
    public DateTimeOffset SubmittedAt { get; init; }

    /// <summary>Name of the user who submitted the sweep. Null if it's unknown, because records were lost.</summary>
    [Id(310)]
    public string? SubmittedBy { get; init; }

    /// <summary>Team of the user who submitted the sweep, from the user's token. Null if the token has no team.</summary>
    [Id(360)]
    public string? Team { get; init; }

    [Id(2)]
    public SweepPhase Phase { get; init; } = SweepPhase.Running;

    [Id(3)]
    public string Reason { get; init; } = "";

    /// <summary>Why the sweep has to stop. Null if it continues.</summary>
    [Id(4)]
    public string? StopReason { get; init; }

    [Id(5)]
    public IReadOnlyList<TrialRecord> Trials { get; init; } = [];

    /// <summary>Checkpoints that the sweep no longer keeps. Their folders still have to be deleted.</summary>
    [Id(6)]
    public IReadOnlyList<DroppedCheckpoint> CheckpointsToDelete { get; init; } = [];

    /// <summary>Trace context of the span in which the sweep was submitted or last resumed. Null if the sweep isn't traced.</summary>
    [Id(7)]
    public string? Trace { get; init; }

    /// <summary>True if the sweep was deleted. Its id still can't be used again, because the records of its trials remain.</summary>
    [Id(180)]
    public bool IsDeleted { get; init; }

    /// <summary>
    /// True if a user allowed trials to continue from checkpoints of another hardware
    /// class or arithmetic. The weights then can't be reproduced bit for bit.
    /// </summary>
    [Id(110)]
    public bool Inexact { get; init; }

    /// <summary>Trials that users added and that the sweep hasn't created yet.</summary>
    [Id(10)]
    public IReadOnlyList<RequestedTrial> RequestedTrials { get; init; } = [];

    /// <summary>Version number of each stored page (1,000 trials). Used only to load the pages, see <see cref="SweepRecord"/>.</summary>
    [Id(8)]
    public IReadOnlyList<long> Pages { get; init; } = [];

    /// <summary>Number of the last journal batch that the stored state includes.</summary>
    [Id(9)]
    public long Batch { get; init; }

    /// <summary>Length of decisions.jsonl, in bytes, when this state was stored. Used only to load the state.</summary>
    [Id(240)]
    public long DecisionBytes { get; init; }

    /// <summary>
    /// Time of the last decision. Time limits are checked against this time, not against the clock, so that decisions can be replayed.
    /// </summary>
    [Id(241)]
    public DateTimeOffset DecidedAt { get; init; }

    /// <summary>When the sweep started or last resumed. Null if the sweep isn't running.</summary>
    [Id(242)]
    public DateTimeOffset? RunningSince { get; init; }

    /// <summary>Total running time of the sweep, without the period that began at <see cref="RunningSince"/>.</summary>
    [Id(243)]
    public TimeSpan RunTime { get; init; }

    /// <summary>True to train every trial, even if it could reuse the results of an earlier one.</summary>
    [Id(320)]
    public bool Fresh { get; init; }

    /// <summary>Number of the last turn (round of decisions) that this record took from decisions.jsonl. 0 if it took none.</summary>
    [Id(330)]
    public long EarlierTurns { get; init; }
}

/// <summary>A trial that a user asked for.</summary>
/// <param name="Parameters">Values of the parameters that the user set. The search chooses the other parameters.</param>
/// <param name="Origin">
/// The checkpoint from which the trial starts. Parameters that the user didn't set are then
/// copied from the trial that wrote the checkpoint. Null if the trial starts at step 0.
/// </param>
[GenerateSerializer, Immutable]
public sealed record RequestedTrial([property: Id(0)] Struct Parameters, [property: Id(1)] TrialOrigin? Origin = null);

/// <summary>A checkpoint that the sweep no longer keeps. Its folder has to be deleted.</summary>
[GenerateSerializer, Immutable]
public sealed record DroppedCheckpoint([property: Id(0)] int Trial, [property: Id(1)] string Name);

/// <summary>The phases of a sweep.</summary>
public enum SweepPhase
{
    Running,
    Stopping,
    Stopped,
    Succeeded,
    Failed,
}

/// <summary>The coordinator's record of one trial.</summary>
[GenerateSerializer, Immutable]
public sealed record TrialRecord
{
    /// <summary>
    /// Value of <see cref="LastCheckedStep"/> for trials that early stopping never halts, because a user resumed them or started them from a checkpoint.
    /// </summary>
    internal const int NeverCheck = int.MaxValue;

    [Id(0)]
    public required int Index { get; init; }

    /// <summary>The trial's values of the parameters that the sweep searches.</summary>
    [Id(1)]
    public required Struct Parameters { get; init; }

    [Id(2)]
    public int Run { get; init; } = 1;

    [Id(3)]
    public bool Stop { get; init; }

    [Id(4)]
    public TrialPhase Phase { get; init; } = TrialPhase.Queued;

    [Id(5)]
    public string Reason { get; init; } = "";

    /// <summary>
    /// The trial's last report, without its checkpoints. A fact that is only shown needs no property here. Facts that decisions
    /// change, such as <see cref="Phase"/> and <see cref="Step"/>, have one, and their values in the report may be out of date.
    /// </summary>
    [Id(6)]
    public TrialReport Report { get; init; } = TrialReport.None;

    [Id(7)]
    public int Step { get; init; }

    /// <summary>True if the trial failed because a loss became NaN or infinite. A retry would fail at the same step.</summary>
    internal bool HasDiverged =>
        Phase == TrialPhase.Failed && CollapseMetrics.FindNotFinite(Report.Metrics) is not null;

    /// <summary>The checkpoints that are kept, oldest first.</summary>
    [Id(9)]
    public IReadOnlyList<CheckpointEntry> Checkpoints { get; init; } = [];

    /// <summary>Recent metrics that show whether the trial has collapsed.</summary>
    [Id(11)]
    public CollapseWatch Collapse { get; init; } = new();

    /// <summary>When the trial first trained. Null if it hasn't trained yet.</summary>
    [Id(14)]
    public DateTimeOffset? StartedAt { get; init; }

    /// <summary>When the trial's last run ended. Null while the trial is queued or running.</summary>
    [Id(15)]
    public DateTimeOffset? EndedAt { get; init; }

    /// <summary>True if a user has allowed the queued trial to start over, in case it can't continue from its checkpoints.</summary>
    [Id(22)]
    public bool MayStartOver { get; init; }

    /// <summary>First quorum epoch after a user started the trial over with --fresh. 0 if that never happened.</summary>
    [Id(20)]
    public uint FirstEpoch { get; init; }

    /// <summary>Why the search chose these parameters, as shown to users.</summary>
    [Id(30)]
    public string SearchReason { get; init; } = "";

    /// <summary>
    /// Values of the metrics that the sweep optimizes, at each checkpoint of the trial,
    /// oldest first. If the sweep has no stopping rule, only the latest values are kept.
    /// </summary>
    [Id(31)]
    public IReadOnlyList<StepValues> Values { get; init; } = [];

    /// <summary>The stopping rule's reason for halting the trial or letting it continue, as shown to users.</summary>
    [Id(32)]
    public string StoppingReason { get; init; } = "";

    /// <summary>Step of the last checkpoint that the stopping rule has evaluated. <see cref="NeverCheck"/> exempts the trial from the rule.</summary>
    [Id(33)]
    public int LastCheckedStep { get; init; }

    /// <summary>Why the trial is halted before its last step.</summary>
    [Id(34)]
    public TrialHalt Halt { get; init; }

    /// <summary>Index of the trial whose settings this one repeats with a different seed. Null if it isn't a repeat.</summary>
    [Id(35)]
    public int? Repeats { get; init; }

    /// <summary>
    /// True if a user added the trial. Such a trial doesn't count towards limits.max_trials,
    /// and the search skips no grid point or random sample because of it.
    /// </summary>
    [Id(36)]
    public bool IsAddedByUser { get; init; }

    /// <summary>When the trial's current training period began. Null if the trial isn't training.</summary>
    [Id(240)]
    public DateTimeOffset? TrainingSince { get; init; }

    /// <summary>Total training time of the trial, without the period that began at <see cref="TrainingSince"/>.</summary>
    [Id(241)]
    public TimeSpan TrainingTime { get; init; }

    /// <summary>Another trial's checkpoint from which this trial started. Null if it started at step 0.</summary>
    [Id(242)]
    public TrialOrigin? Origin { get; init; }

    /// <summary>
    /// The last rung at which the stopping rule has evaluated the trial. A rung is a step
    /// at which the rule compares trials. While the trial is paused, it waits at this rung.
    /// </summary>
    [Id(300)]
    public int Rung { get; init; }

    /// <summary>Number of times that the trial was queued again after a failure.</summary>
    [Id(301)]
    public int Retries { get; init; }

    /// <summary>Cache of the trial's complete spec, see <see cref="SweepPlan.Resolve"/>. It's never stored.</summary>
    [JsonIgnore]
    [field: NonSerialized]
    public TrialSpec? Resolved { get; init; }
}

internal static class SweepPhases
{
    /// <summary>Returns true if a trial is training, or will train as soon as it has devices.</summary>
    public static bool IsLive(this TrialPhase phase) => phase is TrialPhase.Queued or TrialPhase.Running;

    public static IEnumerable<TrialRecord> Live(this CoordinatorState state) => TrialList.From(state.Trials).Live;

    /// <summary>Returns true if nothing is left to decide or to delete.</summary>
    public static bool IsAtRest(this CoordinatorState state) =>
        state.Spec is null || (state.Phase.HasEnded() && state.CheckpointsToDelete.All(state.IsOrigin));

    /// <summary>Returns true if this checkpoint can't be deleted yet, because another trial will start from it.</summary>
    public static bool IsOrigin(this CoordinatorState state, DroppedCheckpoint toDelete) =>
        state
            .RequestedTrials.Select(wanted => wanted.Origin)
            .Concat(state.Live().Where(trial => trial.Checkpoints.Count == 0).Select(trial => trial.Origin))
            .Any(origin => origin?.Trial == toDelete.Trial && origin.Checkpoint == toDelete.Name);

    /// <summary>Returns true if a trial waits for a decision that no user has made yet.</summary>
    public static bool NeedsDecision(this CoordinatorState state, TrialRecord trial) =>
        trial is { Phase: TrialPhase.Queued, Stop: false }
        && trial.Report.Conflict switch
        {
            TrialConflict.None => false,
            TrialConflict.NotExact => !state.Inexact && !trial.MayStartOver,
            TrialConflict.Unusable => !trial.MayStartOver,
            _ => true,
        };

    public static bool HasEnded(this SweepPhase phase) =>
        phase is SweepPhase.Stopped or SweepPhase.Succeeded or SweepPhase.Failed;
}
