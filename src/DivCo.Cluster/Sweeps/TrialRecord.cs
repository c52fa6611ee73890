using System.Text.Json.Serialization;
using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>The coordinator's record of one trial.</summary>
public sealed record TrialRecord
{
    /// <summary>
    /// Value of <see cref="LastCheckedStep"/> for trials that early stopping never halts, for example because a user resumed them.
    /// </summary>
    internal const int NeverCheck = int.MaxValue;

    public required int Index { get; init; }

    /// <summary>The trial's values of the parameters that the sweep searches.</summary>
    public required Struct Parameters { get; init; }

    public int Run { get; init; } = 1;

    public bool Stop { get; init; }

    public TrialPhase Phase { get; init; } = TrialPhase.Queued;

    public string Reason { get; init; } = "";

    /// <summary>
    /// The trial's last report, without its checkpoints. A fact that is only shown needs no property here. Facts that decisions
    /// change, such as <see cref="Phase"/> and <see cref="Step"/>, have one, and their values in the report may be out of date.
    /// </summary>
    public TrialReport Report { get; init; } = TrialReport.None;

    public int Step { get; init; }

    /// <summary>The state that users see.</summary>
    internal State State => Phase == TrialPhase.Stopped && Halt == TrialHalt.Time ? State.CutShort : Phase.ToState();

    /// <summary>True if the trial failed because it skipped too many updates, or its state wasn't finite. A retry would fail at the same step.</summary>
    internal bool HasDiverged => Phase == TrialPhase.Failed && Report.HasDiverged;

    /// <summary>True if the trial has failed or collapsed, so that its values don't count.</summary>
    internal bool IsLost => Phase == TrialPhase.Failed || Collapse.Found is not null;

    /// <summary>The checkpoints that are kept, oldest first.</summary>
    public IReadOnlyList<CheckpointEntry> Checkpoints { get; init; } = [];

    /// <summary>The newest kept checkpoint that has its metrics. Null if there is none.</summary>
    internal CheckpointEntry? LastMeasured => Checkpoints.LastOrDefault(entry => entry.HasMetrics);

    /// <summary>Recent metrics that show whether the trial has collapsed.</summary>
    public CollapseWatch Collapse { get; init; } = new();

    /// <summary>When the trial first trained. Null if it hasn't trained yet.</summary>
    public DateTimeOffset? StartedAt { get; init; }

    /// <summary>When the trial's last run ended. Null while the trial is queued or running.</summary>
    public DateTimeOffset? EndedAt { get; init; }

    /// <summary>Why the search chose these parameters, as shown to users.</summary>
    public string SearchReason { get; init; } = "";

    /// <summary>
    /// Values of the metrics that the sweep optimizes, at each checkpoint of the trial, oldest first.
    /// <see cref="TrialCurve"/> leaves out those that nobody needs, and <see cref="TrialResult"/> chooses the one that counts.
    /// </summary>
    public IReadOnlyList<StepValues> Values { get; init; } = [];

    /// <summary>The first step at which a goal was NaN or infinite. <see cref="Values"/> may no longer have it. Null if there is none.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public int? NotFiniteAt { get; init; }

    /// <summary>The stopping rule's reason for halting the trial or letting it continue, as shown to users.</summary>
    public string StoppingReason { get; init; } = "";

    /// <summary>Step of the last checkpoint that the stopping rule has evaluated. <see cref="NeverCheck"/> exempts the trial from the rule.</summary>
    public int LastCheckedStep { get; init; }

    /// <summary>Step of the values for which the stopping rule has halted the trial. Null if it hasn't, or if the trial was resumed since.</summary>
    public int? PrunedAt { get; init; }

    /// <summary>Why the trial is halted before its last step.</summary>
    public TrialHalt Halt { get; init; }

    /// <summary>Index of the trial whose settings this one repeats with a different seed. Null if it isn't a repeat.</summary>
    public int? Repeats { get; init; }

    /// <summary>The claim that this repeat helps to test. It's stored before any repeat trains. Null if the trial isn't a repeat.</summary>
    public TestedPair? Pair { get; init; }

    /// <summary>Time in which the trial has trained new steps.</summary>
    public TimeSpan TrainingTime { get; init; }

    /// <summary>
    /// The last rung at which the stopping rule has evaluated the trial. A rung is a step
    /// at which the rule compares trials. While the trial is paused, it waits at this rung.
    /// </summary>
    public int Rung { get; init; }

    /// <summary>The step at which one of the <see cref="KeptTrials"/> pauses after its check. Null if the trial trains to its end.</summary>
    public int? PauseStep { get; init; }

    /// <summary>Number of times that the trial was queued again after a failure.</summary>
    public int Retries { get; init; }

    /// <summary>True if a user has deleted the trial or its checkpoints. Its values still count, but it never trains again.</summary>
    public bool IsDeleted { get; init; }

    /// <summary>Hash of the trial's last weights before they were deleted. Null unless <see cref="IsDeleted"/>.</summary>
    public string? DeletedWeightsSha256 { get; init; }

    /// <summary>Hash of the trial's last weights. Null if it has saved none.</summary>
    internal string? WeightsSha256 => Checkpoints is [.., var last] ? last.WeightsSha256 : DeletedWeightsSha256;

    /// <summary>The changes of code or data across which the trial was kept, oldest first.</summary>
    public IReadOnlyList<InputChange> Changes { get; init; } = [];

    /// <summary>Null unless the sweep still checks its <see cref="KeptTrials"/>.</summary>
    public FormerStanding? Former { get; init; }

    /// <inheritdoc cref="DivCo.Sweeps.Search.Curve.ValuesFrom"/>
    public int ValuesFrom { get; init; }

    /// <summary>Cache of the trial's complete spec, see <see cref="SweepPlan.Resolve"/>. It's never stored.</summary>
    [JsonIgnore]
    public TrialSpec? Resolved { get; init; }
}
