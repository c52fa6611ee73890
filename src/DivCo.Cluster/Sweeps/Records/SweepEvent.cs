using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// One line of decisions.jsonl. It contains a new fact or a decision, about the sweep or one of its trials. Only the members
/// that changed are set. Together, the lines contain everything that decisions depend on, so each decision can be repeated.
/// </summary>
internal sealed record SweepEvent
{
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping, // doesn't escape quotes and umlauts; safe, because no web page embeds this file
        Converters =
        {
            new NonFiniteAsNullConverter(),
            new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower),
            new ProtobufJsonConverter(),
        },
    };

    /// <summary>Number of the turn (round of decisions) in which the sweep wrote this line.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public long Turn { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public DateTimeOffset At { get; init; }

    public required SweepEventKind Kind { get; init; }

    /// <summary>Index of the trial that the line is about. Null if it's about the sweep.</summary>
    public int? Trial { get; init; }

    public SweepSpec? Spec { get; init; }

    public bool? Ended { get; init; }

    /// <summary>When the sweep started or last resumed. Absent in the line that ends the sweep.</summary>
    public DateTimeOffset? RunningSince { get; init; }

    /// <summary>Total running time of the sweep, without the period that began at <see cref="RunningSince"/>.</summary>
    public TimeSpan? RunTime { get; init; }

    /// <summary>Why the sweep has to stop. Empty if it continues.</summary>
    public string? StopReason { get; init; }

    /// <summary>Trials that users added and that the sweep hasn't created yet.</summary>
    public IReadOnlyList<RequestedTrial>? RequestedTrials { get; init; }

    public Struct? Parameters { get; init; }

    public string? SearchReason { get; init; }

    public int? Repeats { get; init; }

    public bool? IsAddedByUser { get; init; }

    public TrialOrigin? Origin { get; init; }

    public int? Run { get; init; }

    public TrialPhase? Phase { get; init; }

    /// <summary>Why the trial has ended.</summary>
    public string? Reason { get; init; }

    /// <summary>Name of the newest checkpoint. Empty if all checkpoints were deleted.</summary>
    public string? Checkpoint { get; init; }

    /// <summary>Hash of the training state in the newest checkpoint.</summary>
    public string? StateSha256 { get; init; }

    /// <summary>Values of the metrics that the sweep optimizes, at the trial's new checkpoints.</summary>
    public IReadOnlyList<StepValues>? Values { get; init; }

    public bool? Collapsed { get; init; }

    /// <summary>First quorum epoch of a new training. If this is set, a user started the trial over, and its earlier values no longer count.</summary>
    public uint? FirstEpoch { get; init; }

    /// <summary>When the trial first trained.</summary>
    public DateTimeOffset? StartedAt { get; init; }

    /// <summary>When the trial's last run ended.</summary>
    public DateTimeOffset? EndedAt { get; init; }

    /// <summary>When the trial began to train. It trains until a later line changes its phase.</summary>
    public DateTimeOffset? TrainingSince { get; init; }

    /// <summary>Total training time of the trial, without the period that began at <see cref="TrainingSince"/>.</summary>
    public TimeSpan? TrainingTime { get; init; }

    public bool? Stop { get; init; }

    public TrialHalt? Halt { get; init; }

    public string? StoppingReason { get; init; }

    public int? LastCheckedStep { get; init; }

    /// <summary>The last rung at which the stopping rule has evaluated the trial. A rung is a step at which trials are compared.</summary>
    public int? Rung { get; init; }

    /// <summary>Number of times that the trial was queued again after a failure.</summary>
    public int? Retries { get; init; }

    public string ToJson() => JsonSerializer.Serialize(this, _json);

    /// <exception cref="JsonException">The line isn't an event.</exception>
    public static SweepEvent Parse(string line) =>
        JsonSerializer.Deserialize<SweepEvent>(line, _json) ?? throw new JsonException("the line is null");

    /// <summary>Lists what changed from one state to the next.</summary>
    public static IEnumerable<SweepEvent> Diff(CoordinatorState before, CoordinatorState after, SweepEventKind kind)
    {
        var ofSweep = new SweepEvent
        {
            Kind = kind,
            Spec = ReferenceEquals(before.Spec, after.Spec) ? null : after.Spec,
            Ended = IfChanged(before.Phase.HasEnded(), after.Phase.HasEnded()),
            RunningSince = before.RunningSince == after.RunningSince ? null : after.RunningSince,
            RunTime = IfChanged(before.RunTime, after.RunTime),
            StopReason = before.StopReason == after.StopReason ? null : after.StopReason ?? "",
            RequestedTrials =
                before.RequestedTrials.Count == after.RequestedTrials.Count ? null : after.RequestedTrials,
        };
        if (ofSweep != new SweepEvent { Kind = kind })
        {
            yield return ofSweep;
        }

        foreach (var trial in TrialList.From(after.Trials).ChangedSince(TrialList.From(before.Trials)))
        {
            if (Diff(trial.Index < before.Trials.Count ? before.Trials[trial.Index] : null, trial, kind) is { } changed)
            {
                yield return changed;
            }
        }
    }

    /// <summary>Returns the state after this event. Only the members that decisions depend on are set.</summary>
    public CoordinatorState Apply(CoordinatorState state)
    {
        if (Trial is not { } index)
        {
            return state with
            {
                Spec = Spec ?? state.Spec,
                Phase = Ended is { } ended
                    ? ended
                        ? SweepPhase.Succeeded
                        : SweepPhase.Running
                    : state.Phase,
                RunningSince = RunningSince ?? (Ended == true ? null : state.RunningSince),
                RunTime = RunTime ?? state.RunTime,
                StopReason =
                    StopReason is null ? state.StopReason
                    : StopReason.Length > 0 ? StopReason
                    : null,
                RequestedTrials = RequestedTrials ?? state.RequestedTrials,
            };
        }

        var old =
            index < state.Trials.Count
                ? state.Trials[index]
                : new TrialRecord { Index = index, Parameters = new Struct() };
        old = FirstEpoch is { } first ? SweepPlan.StartOver(old, first) : old;
        var trial = old with
        {
            Parameters = Parameters ?? old.Parameters,
            SearchReason = SearchReason ?? old.SearchReason,
            Repeats = Repeats ?? old.Repeats,
            IsAddedByUser = IsAddedByUser ?? old.IsAddedByUser,
            Origin = Origin ?? old.Origin,
            Run = Run ?? old.Run,
            Phase = Phase ?? old.Phase,
            Reason = Reason ?? old.Reason,
            Checkpoints =
                Checkpoint is null ? old.Checkpoints
                : Checkpoint.Length == 0 ? []
                : [Entry(Checkpoint)],
            Values =
                Values is null ? old.Values
                : state.Spec!.EarlyTerminate is null ? [Values[^1]]
                : [.. old.Values, .. Values],
            Step = Values?[^1].Step ?? old.Step,
            Collapse = Collapsed is { } collapsed
                ? new CollapseWatch { Found = collapsed ? new CollapseFinding(0, "", []) : null }
                : old.Collapse,
            StartedAt = StartedAt ?? old.StartedAt,
            EndedAt = EndedAt ?? old.EndedAt,
            TrainingSince = TrainingSince ?? (Phase is null ? old.TrainingSince : null),
            TrainingTime = TrainingTime ?? old.TrainingTime,
            Stop = Stop ?? old.Stop,
            Halt = Halt ?? old.Halt,
            StoppingReason = StoppingReason ?? old.StoppingReason,
            LastCheckedStep = LastCheckedStep ?? old.LastCheckedStep,
            Rung = Rung ?? old.Rung,
            Retries = Retries ?? old.Retries,
        };
        return state with { Trials = TrialList.From(state.Trials).With([trial]) };
    }

    private CheckpointEntry Entry(string name)
    {
        _ = CheckpointName.TryParse(name, out var step, out var epoch);
        return new CheckpointEntry(name, "", "", step, epoch, [], "", StateSha256 ?? "", At);
    }

    private static SweepEvent? Diff(TrialRecord? before, TrialRecord after, SweepEventKind kind)
    {
        var old = before ?? new TrialRecord { Index = after.Index, Parameters = after.Parameters };
        var firstEpoch = IfChanged(old.FirstEpoch, after.FirstEpoch);
        old = firstEpoch is { } first ? SweepPlan.StartOver(old, first) : old;
        var last = old.Values.Count > 0 ? old.Values[^1].Step : -1;
        var (newest, isNewer) = (
            after.Checkpoints.LastOrDefault(),
            old.Checkpoints.LastOrDefault()?.Name != after.Checkpoints.LastOrDefault()?.Name
        );
        var changed = new SweepEvent
        {
            Kind = kind,
            Trial = after.Index,
            Parameters = before is null ? after.Parameters : null,
            SearchReason = old.SearchReason == after.SearchReason ? null : after.SearchReason,
            Repeats = old.Repeats == after.Repeats ? null : after.Repeats,
            IsAddedByUser = IfChanged(old.IsAddedByUser, after.IsAddedByUser),
            Origin = old.Origin == after.Origin ? null : after.Origin,
            Run = IfChanged(old.Run, after.Run),
            Phase = IfChanged(old.Phase, after.Phase),
            Reason = old.Phase != after.Phase && !after.Phase.IsLive() ? after.Reason : null,
            Checkpoint = isNewer ? newest?.Name ?? "" : null,
            StateSha256 = isNewer ? newest?.StateSha256 : null,
            Values =
                after.Values.Count > 0 && after.Values[^1].Step > last
                    ? [.. after.Values.Where(value => value.Step > last)]
                    : null,
            Collapsed = IfChanged(old.Collapse.Found is not null, after.Collapse.Found is not null),
            FirstEpoch = firstEpoch,
            StartedAt = old.StartedAt == after.StartedAt ? null : after.StartedAt,
            EndedAt = old.EndedAt == after.EndedAt ? null : after.EndedAt,
            TrainingSince = old.TrainingSince == after.TrainingSince ? null : after.TrainingSince,
            TrainingTime = IfChanged(old.TrainingTime, after.TrainingTime),
            Stop = IfChanged(old.Stop, after.Stop),
            Halt = IfChanged(old.Halt, after.Halt),
            StoppingReason = old.StoppingReason == after.StoppingReason ? null : after.StoppingReason,
            LastCheckedStep = IfChanged(old.LastCheckedStep, after.LastCheckedStep),
            Rung = IfChanged(old.Rung, after.Rung),
            Retries = IfChanged(old.Retries, after.Retries),
        };
        return changed == new SweepEvent { Kind = kind, Trial = after.Index } ? null : changed;
    }

    private static T? IfChanged<T>(T before, T after)
        where T : struct => EqualityComparer<T>.Default.Equals(before, after) ? null : after;
}

/// <summary>The kinds of lines in decisions.jsonl.</summary>
internal enum SweepEventKind
{
    /// <summary>A user submitted, changed, stopped or resumed the sweep or a trial.</summary>
    Asked,

    /// <summary>Trials reported their progress.</summary>
    Reported,

    /// <summary>The sweep made a decision, based on all lines before this one.</summary>
    Decided,
}
