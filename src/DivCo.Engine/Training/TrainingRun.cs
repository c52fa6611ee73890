using DivCo.Collectives;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;

namespace DivCo.Engine.Training;

/// <summary>
/// The inputs, outputs and settings of a training run on one worker (rank) of a trial. A run lasts as long as the trial's set of workers stays the
/// same (one quorum epoch).
/// </summary>
public sealed record TrainingRun
{
    public const double UsualRecoveryMinutes = 10;

    /// <summary>
    /// The state that this rank trains. At the start, it's the same on all ranks. Only the training thread uses it. The caller disposes it.
    /// </summary>
    public required Replica Replica { get; init; }

    /// <summary>
    /// Determines whether this rank keeps the activations of all its shards, or only those of one shard at a time. The choice doesn't affect the
    /// results, so it can differ between ranks.
    /// </summary>
    public required ActivationMemory ActivationMemory { get; init; }

    /// <summary>False if a GPU of a built-in task fetches from the others of its process through the host. This too can differ between ranks.</summary>
    public bool CopiesDirectly { get; init; } = true;

    /// <summary>The connection of this rank to the other ranks. Only the training uses it. The caller disposes it.</summary>
    public required Communicator Communicator { get; init; }

    /// <summary>The route of a Python step's gradients.</summary>
    public RouteSettings Route { get; init; } = new();

    /// <summary>The folder for the checkpoints that rank 0 writes.</summary>
    public required CheckpointFolder Checkpoints { get; init; }

    /// <summary>The folder for the pictures of samples (step-000200.png) that rank 0 writes with each checkpoint.</summary>
    public required string SamplesFolder { get; init; }

    /// <summary>SHA-256 of the resolved trial, which has all settings including defaults. It's stored in the trial's checkpoints.</summary>
    public required string TrialHash { get; init; }

    /// <summary>
    /// The resolved trial as JSON. It's stored in the trial's checkpoints as <c>trial.json</c>, so that they can be used on their own. Null to omit
    /// the file.
    /// </summary>
    public string? Trial { get; init; }

    /// <summary>The training time after which a state is saved only for recovery. If the ranks differ, the shortest time counts.</summary>
    public TimeSpan RecoveryInterval { get; init; } = TimeSpan.FromMinutes(UsualRecoveryMinutes);

    /// <summary>Blocks rank 0 while its output can't be written.</summary>
    public OutputGate Output { get; init; } = new();

    /// <summary>Checkpoints up to this step get no further results, because those keep failing. Must be the same on all ranks. 0 to measure all.</summary>
    public int UnmeasuredUntil { get; init; }

    /// <summary>Called on rank 0 every <c>report_every</c> steps, on the training thread. Must not block.</summary>
    public required Action<StepReport> Report { get; init; }

    /// <summary>
    /// Called on rank 0, on a background thread, before a checkpoint is written. It waits briefly until the reports so far are stored, because a
    /// run that resumes from that checkpoint can't repeat them.
    /// </summary>
    public Action WaitForReports { get; init; } = () => { };

    /// <summary>
    /// Called on rank 0 with the metrics of the trial's initial weights, before those of any checkpoint. Null on all ranks to leave them unmeasured.
    /// </summary>
    public Action<StepReport>? StartMeasured { get; init; }

    /// <summary>
    /// Called on rank 0 for each skipped update that counts, on the training thread. Must not block. A later run may report a skip again.
    /// </summary>
    public Action<SkipReport> Skipped { get; init; } = _ => { };

    /// <summary>The longest time for which rank 0 examines skips after a step, or a divergence. The other ranks make no progress meanwhile.</summary>
    public TimeSpan ExplanationTime { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>Further time for the steps since the last checkpoint, which rank 0 computes again to explain a state that isn't finite.</summary>
    public TimeSpan RecomputationTime { get; init; }

    /// <summary>Gives the replica the state from which a trial with <c>start_from</c> began. Without it, its first steps can't be examined.</summary>
    public Action? StartFromSource { get; init; }

    /// <summary>
    /// Called on rank 0, on a background thread, when a saved checkpoint has its sample metrics, and again when its evaluation metrics are added.
    /// A checkpoint that only serves recovery is reported without them.
    /// A run first calls it for the checkpoints that are already on disk, because an earlier run may not have delivered them.
    /// </summary>
    public required Action<WrittenCheckpoint> CheckpointWritten { get; init; }

    /// <summary>Called instead of <see cref="CheckpointWritten"/> if a checkpoint can't get its metrics, because it's gone or damaged.</summary>
    public Action<CheckpointException> CheckpointUnreadable { get; init; } = _ => { };

    /// <summary>
    /// Returns true if the run should stop. Called on rank 0 before each update. The other ranks get the answer, so all ranks stop after the same
    /// step, with a checkpoint.
    /// </summary>
    public required Func<bool> StopRequested { get; init; }

    /// <summary>Returns true if a time limit is the reason for the requested stop. Unlike other stops, that one measures the state.</summary>
    public Func<bool> IsOutOfTime { get; init; } = () => false;

    /// <summary>The source of the token that aborts the run. Null if nobody continues from an aborted run.</summary>
    public HaltGate? Halt { get; init; }

    public StepFlag StepFlag { get; init; } = new();

    /// <summary>
    /// The run ends early after this step, as if a stop was requested. Must be the same on all ranks. Null to train to the trial's last step.
    /// </summary>
    public int? EndsAfter { get; init; }

    /// <summary>Null if the trial trains on whatever its metric does. Must be the same on all ranks.</summary>
    public Patience? Patience { get; init; }

    /// <summary>The metrics that the sweep ranks by. A loop fails if it lacks one after its first validation, or else at its first checkpoint. Must be the same on all ranks.</summary>
    public IReadOnlyList<string> Goals { get; init; } = [];

    /// <summary>Lets a loop leave out checkpoints that the sweep would delete. Null to save every validation. Must be the same on all ranks.</summary>
    public KeepRule? Keeps { get; init; }

    /// <summary>The step after which the run ends, unless it's stopped before.</summary>
    public int LastStep => Math.Min(EndsAfter ?? int.MaxValue, Replica.Config.Steps);

    public bool IsFirstRank => Communicator.Rank == 0;
}

/// <summary>The result of a run.</summary>
/// <param name="Step">Number of completed steps. A checkpoint of this step exists.</param>
/// <param name="Stopped">True if the run ended before the last step because a stop was requested.</param>
public sealed record TrainingOutcome(int Step, bool Stopped)
{
    /// <summary>Why the trial is complete before its last step. Null if it isn't.</summary>
    public string? EarlyEnd { get; init; }

    /// <summary>
    /// Time that the steps waited for checkpoints: copying the state, a full queue, and the flush at the end. Zero on ranks that write none.
    /// </summary>
    public TimeSpan CheckpointWait { get; init; }

    /// <summary>The part of <see cref="CheckpointWait"/> after the last step: the flush at the end.</summary>
    public TimeSpan CheckpointFlush { get; init; }
}
