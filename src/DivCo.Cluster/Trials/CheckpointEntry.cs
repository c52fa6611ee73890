using DivCo.Api.V1;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>The cluster's record of a checkpoint. The weights and the rest of the training state are files in the checkpoint's folder.</summary>
/// <param name="Name">
/// Name of the checkpoint's folder, such as step-000200-e1 for step 200 in quorum
/// epoch 1. The epoch increases whenever a new set of workers trains the trial.
/// </param>
/// <param name="Path">Full path of the folder when the checkpoint was written. The results folder may have moved since.</param>
/// <param name="Metrics">Metrics at this step, by name, such as loss_g.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record CheckpointEntry(
    string Name,
    string Path,
    string ManifestSha256,
    int Step,
    uint Epoch,
    Dictionary<string, double> Metrics,
    string WeightsSha256,
    string StateSha256,
    DateTimeOffset WrittenAt
)
{
    /// <summary>Message that names the metrics that the evaluation couldn't compute, and the reasons. Null if it computed all of them.</summary>
    public string? LeftOut { get; init; }

    /// <summary>Message that names the metrics that aren't finite, and their first bad rows. Null if there are none.</summary>
    public string? BadRows { get; init; }

    /// <summary>
    /// False if the checkpoint lacks the metrics of its sample images. A trial can resume from it, but no rule may judge it. Unless it
    /// <see cref="IsForRecovery"/>, the trial's next run computes the metrics and reports the checkpoint again.
    /// </summary>
    public bool HasMetrics { get; init; } = true;

    /// <summary>True if the step's samples or metrics kept failing. Rules judge the checkpoint as if its missing metrics were NaN.</summary>
    public bool IsUnmeasured { get; init; }

    /// <summary>True unless the step has ended with one of a loop's regular validations.</summary>
    public bool IsUnvalidated { get; init; }

    /// <summary>Returns true if the trial saves this step however long it trains, and whenever it's interrupted.</summary>
    public bool IsRegular(TrialSpec trial) =>
        !IsForRecovery(trial) && (!IsUnvalidated || Step % trial.Checkpoint.Every == 0);

    /// <summary>Returns true if the clock, a stop or a shutdown has chosen this step, so that it gets no metrics.</summary>
    public bool IsForRecovery(TrialSpec trial) => !HasMetrics && !CheckpointSteps.Contain(trial, Step);

    /// <summary>Returns true if the trial will still add metrics: those of the sample images, or those of an evaluation that is due at this step.</summary>
    public bool AwaitsMetrics(TrialSpec trial) =>
        HasMetrics ? LeftOut is null && LacksEvaluation(trial, Step, Metrics.Keys) : !IsForRecovery(trial);

    /// <summary>Returns true if an evaluation is due at a step, and none of these metrics comes from it.</summary>
    internal static bool LacksEvaluation(TrialSpec trial, int step, IEnumerable<string> metrics)
    {
        var isDue =
            trial.Evaluation is { Every: > 0 } evaluation && (step == trial.Steps || step % evaluation.Every == 0);
        return isDue && !metrics.Any(MetricNames.IsEvaluated);
    }

    /// <summary>Hardware class that computed the weights. Only devices of this class can continue the training exactly.</summary>
    public string HardwareClass { get; init; } = "";

    /// <summary>True if the training has moved to another hardware class, or has failed a proof, on its way here.</summary>
    public bool IsInexact { get; init; }

    /// <summary>The manifest's <see cref="Engine.Checkpoints.SeededStart.Checksum"/>. Null unless the setup of a loop has seeded PyTorch itself.</summary>
    public string? SeededStart { get; init; }

    /// <summary>The manifest's <see cref="Engine.Checkpoints.SeededStart.Place"/>. Null if it has none.</summary>
    public string? SeededAt { get; init; }

    /// <summary>
    /// Returns the checkpoints that lead to the one with the highest epoch and step, oldest first. Leaves out a
    /// checkpoint if a later quorum went back to its step or before it. So a stale worker never replaces newer work.
    /// </summary>
    internal static List<CheckpointEntry> ToHistory(IEnumerable<CheckpointEntry> checkpoints)
    {
        List<CheckpointEntry> history = [];
        foreach (var entry in checkpoints.OrderByDescending(entry => (entry.Epoch, entry.Step)))
        {
            if (history.Count == 0 || entry.Step < history[^1].Step)
            {
                history.Add(entry);
            }
        }

        history.Reverse();
        return history;
    }

    /// <summary>
    /// Returns true if the trial doesn't verify this checkpoint of its record for a quorum, because it's the first quorum that could load it. So a
    /// resume reads the files only once: workers verify what they load. If a worker finds damage, the next quorum verifies all checkpoints first.
    /// </summary>
    internal bool IsVerifiedByLoading(uint quorumEpoch) => quorumEpoch == Epoch + 1;

    internal TrainedState ToTrainedState() => new(Step, Epoch, HardwareClass, IsInexact);

    /// <summary>Returns true if this is the same checkpoint as <paramref name="known"/>, but with more metrics, or after a failed proof.</summary>
    public bool Completes(CheckpointEntry known) =>
        known.Name == Name
        && (
            (HasMetrics && !known.HasMetrics)
            || Metrics.Count > known.Metrics.Count
            || (LeftOut is not null && known.LeftOut is null)
            || (IsInexact && !known.IsInexact)
        );

    /// <summary>Returns true if the ledger, the sweep's list of kept checkpoints, already has this checkpoint with these metrics, or a newer one.</summary>
    public bool IsStale(IEnumerable<CheckpointEntry> ledger) =>
        !ledger.Any(Completes)
        && ledger.Any(known => known.Epoch > Epoch || (known.Epoch == Epoch && known.Step >= Step));

    internal static CheckpointEntry From(WrittenCheckpoint written) =>
        new(
            written.Name,
            written.Path,
            written.ManifestSha256,
            written.Manifest.Step,
            written.Manifest.Epoch,
            written.Metrics.ToDictionary(),
            written.Manifest.WeightsSha256,
            written.Manifest.StateSha256,
            written.Manifest.WrittenAt
        )
        {
            HasMetrics = written.HasSampleMetrics,
            IsUnvalidated = written.Manifest.Validation?.Step != written.Manifest.Step,
            BadRows = written.Samples?.BadRows is { Count: > 0 } rows
                ? $"has a checkpoint whose {BadRowText.Describe(rows)}"
                : null,
            SeededStart = written.Manifest.SeededStart?.Checksum,
            SeededAt = written.Manifest.SeededStart?.Place,
            HardwareClass = written.Manifest.HardwareClass,
            IsInexact = written.Manifest.Inexact == true,
            LeftOut = written.Evaluation is { LeftOut.Count: > 0 } figures ? Describe(figures.LeftOut) : null,
        };

    /// <summary>Lists the metrics that couldn't be computed, grouped by reason.</summary>
    private static string Describe(IReadOnlyDictionary<string, string> leftOut) =>
        string.Join(
            "; ",
            leftOut
                .GroupBy(figure => figure.Value, figure => figure.Key)
                .Select(reason => $"left out {string.Join(", ", reason.Order(StringComparer.Ordinal))}: {reason.Key}")
        );
}
