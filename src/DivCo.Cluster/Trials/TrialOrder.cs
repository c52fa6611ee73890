using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Instructions from a sweep's coordinator to a trial. The coordinator repeats them until the trial's report shows that they were carried out.
/// </summary>
/// <param name="Run">Number of the trial's run. It grows when a stopped or failed trial is queued again.</param>
/// <param name="Resources">The number of devices and how they are used. These settings don't affect the weights.</param>
/// <param name="Stop">True if the trial has to save a checkpoint and stop.</param>
/// <param name="Checkpoints">The trial's checkpoints that the sweep has recorded, newest first.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record TrialOrder(
    int Run,
    string TrialHash,
    TrialSpec Trial,
    Resources Resources,
    bool Stop,
    IReadOnlyList<CheckpointEntry> Checkpoints
)
{
    /// <summary>Identity of the sweep, see <see cref="Formats.SweepClaim"/>. Sweeps that have the same id one after another differ in it.</summary>
    public string? Identity { get; init; }

    /// <summary>Trace context of the span that sent the instructions. Null if they aren't traced.</summary>
    public string? Trace { get; init; }

    /// <summary>The state that users see once the trial has stopped. Only its sweep knows whether that is a pause or a limit.</summary>
    public State StopsAs { get; init; } = State.Stopped;

    /// <summary>
    /// True to let the trial continue from a checkpoint of another hardware class,
    /// or whose proof fails. The weights then can't be reproduced bit for bit.
    /// </summary>
    public bool Inexact { get; init; }

    /// <summary>Maximum number of the sweep's trials that train at the same time.</summary>
    public int MaxConcurrent { get; init; } = int.MaxValue;

    /// <summary>The step after which this run saves a checkpoint and stops by itself. Null if it trains to the trial's last step.</summary>
    public int? PauseStep { get; init; }

    /// <summary>The sweep's <c>early_terminate</c>, whose <c>patience</c> the trial's workers apply. Null if it has none.</summary>
    public EarlyTerminate? EarlyTerminate { get; init; }

    /// <summary>The metric that this patience watches.</summary>
    public Metric? WatchedMetric { get; init; }

    /// <summary>Name of the user who submitted the sweep. Null if it isn't known.</summary>
    public string? Owner { get; init; }

    /// <summary>Team of the user who submitted the sweep. Null if the user's token has none.</summary>
    public string? Team { get; init; }

    /// <summary>The trial's values of the searched settings, as a short text for dashboards.</summary>
    public string Parameters { get; init; } = "";

    /// <summary>True if the sweep has other trials, which may be waiting for this one.</summary>
    public bool IsInSearch { get; init; }

    /// <summary>Names of the metrics that the sweep optimizes.</summary>
    public IReadOnlyList<string> Goals { get; init; } = [];

    /// <summary>
    /// How the trial had spent its time until its last report. The sweep sends
    /// this in case the trial's record was lost. Null if the sweep doesn't know.
    /// </summary>
    public TrialTimes? Times { get; init; }

    /// <summary>The numbers of devices that the sweep allows the trial.</summary>
    internal QuorumSize Size => new(WorkerCount.FindLeast(Resources), WorkerCount.FindMost(Resources, Trial));

    /// <summary>True for a loop with several shards, unless the user has chosen its number of workers.</summary>
    internal bool WantsGpuForEachShard => TrainingWay.Of(Trial).WantsGpuForEachShard(Trial, Resources);
}
