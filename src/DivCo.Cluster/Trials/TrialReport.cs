using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>The report that a trial returns to the coordinator.</summary>
/// <param name="Proposals">Saved checkpoints that the sweep hasn't recorded yet, oldest first.</param>
/// <param name="Revision">A number that changes whenever the trial changes.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record TrialReport(
    int Run,
    TrialPhase Phase,
    string Reason,
    uint Epoch,
    int Step,
    Dictionary<string, double> Metrics,
    IReadOnlyList<string> Devices,
    IReadOnlyList<CheckpointEntry> Proposals,
    long Revision
)
{
    /// <summary>Stands for the report of a trial that hasn't reported yet.</summary>
    internal static readonly TrialReport None = new(0, TrialPhase.Queued, "", 0, 0, [], [], [], 0);

    /// <summary>Identity of the sweep whose instructions the trial has. Null if it has none.</summary>
    public string? Identity { get; init; }

    /// <summary>Hash of the settings in these instructions. Null if the trial has none.</summary>
    public string? TrialHash { get; init; }

    /// <summary>When the trial first trained. Null if it hasn't trained yet.</summary>
    public DateTimeOffset? StartedAt { get; init; }

    /// <summary>When the trial's last run ended. Null while the trial is queued or running.</summary>
    public DateTimeOffset? EndedAt { get; init; }

    /// <summary>Why the trial waits, for example for devices or because a disk is full. Empty if it isn't waiting.</summary>
    public string Waiting { get; init; } = "";

    /// <summary>True if <see cref="Waiting"/> names a problem, such as a full disk. False if the trial only waits for its turn.</summary>
    public bool HasProblem { get; init; }

    /// <summary>A sentence on the trial's number of devices, and the state from which they train. Null until its workers are ready.</summary>
    public string? Start { get; init; }

    /// <inheritdoc cref="TrialState.Incidents"/>
    public TrialIncidents? Incidents { get; init; }

    /// <inheritdoc cref="TrialStatus.Warning"/>
    public string? StatusWarning { get; init; }

    public TrialConflict Conflict { get; init; }

    /// <inheritdoc cref="TrialState.HasDiverged"/>
    public bool HasDiverged { get; init; }

    /// <inheritdoc cref="TrialState.LacksGoal"/>
    public bool LacksGoal { get; init; }

    /// <summary>True if the run has used up its tries after running out of memory.</summary>
    public bool IsOutOfMemory { get; init; }

    /// <inheritdoc cref="LatestMetrics.Start"/>
    public Dictionary<string, double>? StartMetrics { get; init; }

    /// <summary>The names in <see cref="Metrics"/> that come from a loop's validation. Null for a built-in task.</summary>
    public string[]? ValidationMetrics { get; init; }

    /// <inheritdoc cref="TrialMetrics.FirstSkip"/>
    public string? FirstSkip { get; init; }

    /// <inheritdoc cref="TrialState.Warning"/>
    public string? Warning { get; init; }

    /// <inheritdoc cref="GrowthState.Reason"/>
    public string? DevicesReason { get; init; }

    /// <summary>A warning about the trial's settings, with a better value. Null if there is none.</summary>
    public string? Advice { get; init; }

    /// <inheritdoc cref="QuorumReport.StepsPerEpoch"/>
    public double? StepsPerEpoch { get; init; }

    /// <summary>Time that the trial has spent in each state until now.</summary>
    public TrialTimes? Times { get; init; }

    internal static TrialReport Create(TrialState state, TrialStatus status, TrialMetrics metrics, TrialTimes times) =>
        new(
            state.Order?.Run ?? 0,
            state.Phase,
            status.Reason,
            state.Quorum.Epoch,
            metrics.Step,
            metrics.Latest,
            [
                .. state.Quorum.Phase is QuorumPhase.Running or QuorumPhase.Syncing && state.Lease is not null
                    ? state.Quorum.Members.Select(member => member.Id)
                    : [],
            ],
            state.Proposals,
            metrics.Revision
        )
        {
            Identity = state.Order?.Identity,
            TrialHash = state.Order?.TrialHash,
            StartedAt = state.StartedAt,
            EndedAt = state.EndedAt,
            Waiting = status.Waiting,
            HasProblem = status.HasProblem,
            Start = DescribeStart(state),
            Incidents = state.Incidents,
            StatusWarning = status.Warning,
            Conflict = status.Conflict,
            HasDiverged = state.HasDiverged,
            LacksGoal = state.LacksGoal,
            IsOutOfMemory = state.Retries.IsOutOfMemory,
            StartMetrics = metrics.Start,
            ValidationMetrics = TrainingWay.Of(state.Order?.Trial).ListValidated(metrics.OfCheckpoints),
            FirstSkip = metrics.FirstSkip,
            Warning = state.Warning,
            DevicesReason = state.Growth.Reason,
            Advice = state.Order is { } order
                ? ContrastMargin.Advise(metrics.MeanContrast.Step, metrics.MeanContrast.Loss, order.Trial)
                : null,
            Times = times,
        };

    private static string? DescribeStart(TrialState state)
    {
        if (
            state.Phase == TrialPhase.Queued
            || state.Quorum is not { Phase: QuorumPhase.Running or QuorumPhase.Finished, Source: { } source }
        )
        {
            return null;
        }

        var step = source.Commit.Updates / TaskKinds.UpdatesPerStep(state.Order!.Trial);
        var origin = source.Member is null ? $"{source}" : $"step {step}";
        var devices = state.Quorum.Members.Count;
        var shards = WorkerCount.CountShards(state.Order.Trial);
        var sharing = shards > devices ? $" (for {shards} shards)" : "";
        return $"trains on {CountText.Format(devices, "device")}{sharing} from {origin}";
    }
}
