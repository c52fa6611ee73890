using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Platform;

namespace DivCo.Engine.Training;

/// <summary>
/// Trains a trial on one of its workers (a rank), on the calling thread. A run lasts as long as the trial's set of workers stays the same (one quorum
/// epoch). The weights after each update are bitwise the same for any number of ranks: the ranks exchange only sums over shards, and the order of the
/// additions depends only on the trial. So a run may end after any update, and a run with other ranks can continue from there.
/// </summary>
/// <remarks>
/// After <see cref="PeerLostException"/>, <see cref="GpuOutOfMemoryException"/> and <see cref="OperationCanceledException"/>, the replica has the state
/// after its last complete update. The interrupted update changed nothing and can be repeated. After any other exception, the replica must be discarded.
/// <para>
/// If the trial is evaluated, each run loads the networks for the evaluation before its first step.
/// </para>
/// <para>
/// Rank 0 saves the weights right after the step that they belong to. A <see cref="RunMeasurement"/> then adds the picture and the metrics.
/// If a run ends before that, the next run computes what's missing. A checkpoint of a stop or of the <see cref="RecoveryClock"/> gets no
/// metrics and no audit, so no result depends on the time.
/// </para>
/// </remarks>
public static class TrainingLoop
{
    /// <returns>The outcome, after the last step or a requested stop. A checkpoint of that step is saved before the method returns.</returns>
    /// <exception cref="PeerLostException">The connection to another rank is lost.</exception>
    /// <exception cref="DivergedException">The trial has skipped too many updates, or its state isn't finite. Every rank throws this exception at the same step.</exception>
    /// <exception cref="DifferentStatesException">The ranks have different states at a checkpoint. Every rank throws this exception.</exception>
    /// <exception cref="GpuOutOfMemoryException">This rank's GPU has run short of memory. Only a new process can continue.</exception>
    /// <exception cref="ProcessException">The child of a user's step has failed, or an audit has.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> or the communicator's own token was cancelled.</exception>
    /// <exception cref="CheckpointException">
    /// A checkpoint can't be written. If the file system is full or read-only, the run waits instead.
    /// </exception>
    public static TrainingOutcome Run(TrainingRun run, CancellationToken abort)
    {
        var results = run.IsFirstRank ? new CheckpointResults(run, abort) : null;
        run.Replica.ReplaceResults(results);
        try
        {
            using var recorder = results is null ? null : new CheckpointRecorder(run);
            return Train(run, recorder, results, abort);
        }
        catch (DivergedException)
        {
            // No later run would complete the checkpoints before the divergence.
            results?.Wait(unfinished: 0, abort);
            throw;
        }
        finally
        {
            results?.Cancel();
        }
    }

    /// <summary>
    /// Saves the replica's state without any other worker, and without pictures or metrics. If the state is in the middle of a step, finishes this
    /// step first: one rank computes the same bits as many.
    /// </summary>
    /// <param name="run">A run with a single rank. The checkpoint gets the epoch of its quorum.</param>
    /// <exception cref="DivergedException">The training has diverged, so the state isn't saved.</exception>
    /// <exception cref="GpuOutOfMemoryException">The GPU can't finish the step, because it has run short of memory.</exception>
    /// <exception cref="CheckpointException">The checkpoint can't be written. The write isn't retried.</exception>
    public static WrittenCheckpoint SaveAlone(TrainingRun run)
    {
        var replica = run.Replica;
        if (!replica.IsBetweenSteps)
        {
            using var steps = replica.OpenSteps(run);
            steps.Run(run.StopRequested, CancellationToken.None);
        }

        // A worker that leaves has no time for an examination. The next run gets to the same divergence.
        if (replica.FindDivergence(checksState: true) is { } divergence)
        {
            throw Explainer.Summarize(run, divergence);
        }

        Task<WrittenCheckpoint?> saved;
        using (var recorder = new CheckpointRecorder(run))
        {
            saved = recorder.Save(replica.ReadHistory().ListMetrics(), CancellationToken.None);
        }

        return saved.GetAwaiter().GetResult()!;
    }

    private static TrainingOutcome Train(
        TrainingRun run,
        CheckpointRecorder? recorder,
        CheckpointResults? results,
        CancellationToken abort
    )
    {
        using var runner = run.Replica.OpenSteps(run);
        var exchange = new PauseExchange(run, results);
        var metrics = new ReportedMetrics(run.Replica.Config.BatchSize, () => run.Replica.ReadHistory().ListMetrics());
        using var measurement = run.Replica.OpenMeasurement(run, results, exchange, abort);
        var checkpoints = new RunCheckpoints(run, recorder, results, measurement, metrics, exchange, abort);
        using var telemetry = new StepTelemetry(
            run,
            () => runner.DataWait,
            () => runner.HiddenExchange,
            () => checkpoints.Waited
        );
        var patience = new RunPatience(run, exchange, abort);
        var steps = new RunSteps(run, runner, metrics, new RecoveryClock(run, exchange), patience, exchange, abort);
        var reports = new RunReports(run, metrics);
        var checks = new RunChecks(run, checkpoints, exchange, abort);

        measurement.Begin();
        checkpoints.CompleteEarlierRuns();
        patience.Check();
        while (!steps.HaveEnded && patience.End is null)
        {
            telemetry.BeginStep(run.Replica.Step);
            var due = steps.TrainNext();
            run.Replica.FollowStep(run, due, exchange, abort);
            var divergence = checks.FindDivergence(due);
            reports.Write(due, divergence);

            // Check before writing a checkpoint: a wrong one would replace a good one.
            checks.ProveAndCompare(due, divergence);
            measurement.Follow(due);
            checks.ThrowIfDiverged(divergence);
            checkpoints.Save(due);
            patience.Check();
            telemetry.EndStep();
        }

        var outcome = checkpoints.Finish();
        return patience.End is null ? outcome : outcome with { Stopped = false, EarlyEnd = patience.End };
    }
}
