using DivCo.Collectives.Exchange;
using DivCo.Training.Config;
using DivCo.Training.Steps;
using DivCo.Training.Torch;
using TorchSharp;

namespace DivCo.Training;

/// <summary>
/// Trains a trial on one of its workers (a rank), on the calling thread. A run lasts as long as the trial's set of workers stays the same (one quorum
/// epoch). The weights after each update are bitwise the same for any number of ranks: the ranks exchange only sums over shards, and the order of the
/// additions depends only on the trial. So a run may end after any update, and a run with other ranks can continue from there.
/// </summary>
/// <remarks>
/// After <see cref="PeerLostException"/> and <see cref="OperationCanceledException"/>, the replica has the state after
/// its last complete update. The interrupted update changed nothing and can be repeated. After any other exception, the replica must be discarded.
/// <para>
/// If the trial is evaluated, each run loads the networks for the evaluation before its first step. If the classifier is missing among them, the run
/// trains one. A checkpoint is saved first and gets its evaluation metrics some steps later.
/// </para>
/// <para>
/// Rank 0 writes a checkpoint right after the step that it belongs to. If a worker is lost at that moment, the checkpoint may be missing. The next
/// run writes a missing checkpoint only if it belongs to the last step.
/// </para>
/// </remarks>
public static class TrainingLoop
{
    /// <returns>The outcome, after the last step or a requested stop. A checkpoint of that step is saved before the method returns.</returns>
    /// <exception cref="PeerLostException">The connection to another rank is lost.</exception>
    /// <exception cref="DivergedException">A loss is no longer finite. Every rank throws this exception at the same step.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> or the communicator's own token was cancelled.</exception>
    /// <exception cref="Checkpoints.CheckpointException">
    /// A checkpoint can't be written. If the file system is full or read-only, the run waits instead.
    /// </exception>
    public static TrainingOutcome Run(TrainingRun run, CancellationToken abort)
    {
        ArgumentNullException.ThrowIfNull(run);
        TorchRuntime.EnterThread();
        var (config, state, communicator) = (run.Replica.Config, run.Replica.State, run.Communicator);
        var task = state.Task;
        var runners = task
            .Updates.Select(update => new UpdateRunner(task, update, communicator, run.ActivationMemory))
            .ToArray();
        var isFirst = communicator.Rank == 0;
        using var checkpoints = isFirst ? new CheckpointRecorder(run) : null;
        var evaluation = run.Evaluation is { } wanted
            ? new ShardedEvaluation(run.Replica.OpenEvaluation(wanted, abort), state, communicator, checkpoints)
            : null;
        using var telemetry = new StepTelemetry(run, task, runners, checkpoints);
        var metrics = new StepMetrics(config.BatchSize, () => state.Losses);
        var (stop, end) = (false, Math.Min(run.EndsAfter ?? config.Steps, config.Steps));
        if (checkpoints is not null)
        {
            CompleteLastCheckpoint(run.Replica, state.Step == end, checkpoints, evaluation, metrics, abort);
        }

        while (state.Step < end && !stop)
        {
            telemetry.BeginStep(state.Step);

            // Don't train steps whose results couldn't be saved. The other ranks wait for rank 0.
            if (isFirst)
            {
                run.Output.WaitUntilOpen(abort);
            }

            // Run one step, or the rest of an interrupted one. Each update is computed from the shards of all ranks, and changes the state only in
            // Commit.
            metrics.BeginStep();
            task.Begin(state.Step);
            task.Inputs.CopyToDevice();
            do
            {
                abort.ThrowIfCancellationRequested();
                using var scope = torch.NewDisposeScope();
                var update = state.Updates;
                var sum = runners[state.Next].Run(update, isFirst && run.StopRequested());
                state.Commit(sum);
                communicator.Kill?.TriggerAt(communicator.Device, update, KillPhase.AfterCommit);
                stop |= sum.StopRequested;
            } while (state.Next != 0);
            task.Begin(state.Step); // frees the last step's activations before samples and metrics need memory

            var last = stop || state.Step == end;
            var isCheckpoint = last || state.Step % config.CheckpointEvery == 0;
            var isReport = last || state.Step % config.ReportEvery == 0;
            metrics.EndStep(isRead: isCheckpoint || isReport || evaluation?.IsRunning == true);

            // Report a divergence before it ends the trial, so that the trial's last report shows which loss became NaN.
            var hasDiverged = isCheckpoint && state.Losses.Values.Any(loss => !double.IsFinite(loss));
            if (isReport || hasDiverged)
            {
                var report = new StepReport(state.Step, metrics.Latest);
                run.Replica.Recent.Add(report);
                metrics.RestartPace();
                if (isFirst)
                {
                    run.Report(report);
                    telemetry.Report(report);
                }
            }

            if (isCheckpoint || isReport)
            {
                // Check the losses before writing a checkpoint: a checkpoint with NaN would replace a good one.
                DivergedException.ThrowIfAny(state.Step, state.Losses, config.Optimizer);
            }

            if (isCheckpoint)
            {
                evaluation?.Finish(abort);
                if (evaluation?.IsDue(state.Step, last) ?? false)
                {
                    evaluation.Begin(metrics.Latest, abort);
                }
                else
                {
                    checkpoints?.Record(metrics.Latest, abort);
                }
            }

            // Continue a running evaluation with a limited amount of work. After the last step, finish it.
            evaluation?.Advance(abort);
            if (last)
            {
                evaluation?.Finish(abort);
            }

            telemetry.EndStep();
        }

        checkpoints?.Flush(abort);
        return new TrainingOutcome(state.Step, Stopped: state.Step < config.Steps)
        {
            CheckpointWait = checkpoints?.Waited ?? TimeSpan.Zero,
            CheckpointFlush = checkpoints?.Flushed ?? TimeSpan.Zero,
        };
    }

    /// <summary>
    /// Completes the checkpoint of the current state if the previous run ended too early for that. Saves the checkpoint if it's missing, and computes
    /// its evaluation metrics if they are due.
    /// </summary>
    /// <param name="isDone">True if no steps are left to train. A missing checkpoint is saved only in that case.</param>
    private static void CompleteLastCheckpoint(
        TrainingReplica replica,
        bool isDone,
        CheckpointRecorder checkpoints,
        ShardedEvaluation? evaluation,
        StepMetrics metrics,
        CancellationToken abort
    )
    {
        CheckpointRecorder.PendingCheckpoint checkpoint;
        if (replica.Checkpoint is { } saved)
        {
            checkpoint = new() { Written = saved };
        }
        else if (isDone)
        {
            checkpoint = checkpoints.Record(metrics.Latest, abort);
        }
        else
        {
            return;
        }

        if (!replica.IsEvaluated && evaluation?.IsDue(replica.State.Step, isDone) == true)
        {
            evaluation.EvaluateAlone(checkpoint, abort);
        }
    }
}

/// <summary>Thrown when a loss becomes NaN or infinite. The weights can't recover, and a retry would diverge at the same step.</summary>
public sealed class DivergedException(string message) : Exception(message)
{
    /// <summary>Throws if a loss of a step isn't finite. Losses are the same on every rank, so all ranks throw at the same step.</summary>
    /// <exception cref="DivergedException">A loss isn't finite. The message names the loss, the step and what to change.</exception>
    internal static void ThrowIfAny(int step, IReadOnlyDictionary<string, double> losses, OptimizerConfig optimizer)
    {
        foreach (var (name, value) in losses)
        {
            if (!double.IsFinite(value))
            {
                throw new DivergedException(
                    FormattableString.Invariant(
                        $"{name} became {(double.IsNaN(value) ? "NaN" : "infinite")} at step {step}: the training has diverged; lower optimizer.lr (now {optimizer.LearningRate}) or the weights of the losses"
                    )
                );
            }
        }
    }
}
