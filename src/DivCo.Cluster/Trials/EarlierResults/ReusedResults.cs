using DivCo.Protocol.V1;

namespace DivCo.Cluster.Trials;

/// <summary>Results of an earlier trial that were copied to the folder of the trial that reuses them.</summary>
/// <param name="Checkpoints">The checkpoints, ordered by step, including those of which only the metrics are left.</param>
/// <param name="Start">The state from which the new trial continues, if it isn't one of the new trial's own checkpoints. Otherwise null.</param>
/// <param name="Reports">The lines of metrics.jsonl.</param>
internal sealed record ReusedResults(
    Reusable Found,
    IReadOnlyList<CheckpointEntry> Checkpoints,
    CheckpointEntry? Start,
    IReadOnlyList<MetricsLine> Reports
)
{
    /// <summary>The updates that the earlier trial has skipped in the reused steps.</summary>
    public IReadOnlyList<TrialSkip> Skips { get; init; } = [];

    public bool IsWhole => Found.IsWhole;

    public string Reason =>
        IsWhole
            ? $"reused the results of {Found.From}: same settings, data and hardware class"
            : $"continues from step {Found.Step} of {Found.From}: same settings, data and hardware class";
}
