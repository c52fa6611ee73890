using System.Diagnostics;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Evaluation;
using Figures = (
    System.Collections.Generic.IReadOnlyDictionary<string, double> Metrics,
    System.Collections.Generic.IReadOnlyDictionary<string, string> LeftOut
);

namespace DivCo.Training.Loop;

/// <summary>
/// Adds results to saved checkpoints and reports them: a picture of sample images, the metrics of these samples, and an evaluation. It runs on rank 0,
/// on a thread of its own. Unless the ranks have made the samples together, it makes them from the weights on disk. The results are the same.
/// </summary>
/// <remarks>
/// Checkpoints are reported in the order of the calls, and only those for recovery lack sample metrics. So a sweep's decisions don't depend on failures.
/// </remarks>
internal sealed class CheckpointResults(TrainingRun run, CancellationToken runAbort) : IDisposable
{
    private readonly JobThread _thread = new("checkpoint results");
    private readonly CancellationTokenSource _leaving = CancellationTokenSource.CreateLinkedTokenSource(runAbort);

    /// <summary>The maker of this rank's samples. The training thread may use it while no job is unfinished.</summary>
    public CheckpointSamples Samples => field ??= new(run, _leaving.Token);

    /// <summary>Total time that the training thread has waited for jobs.</summary>
    public TimeSpan Waited { get; private set; }

    /// <inheritdoc cref="TrainingRun.NotEvaluated"/>
    public string? NotEvaluated { get; set; } = run.NotEvaluated;

    /// <summary>Adds the picture and the sample metrics to a checkpoint if it lacks them, and reports the checkpoint.</summary>
    /// <param name="saved">Completes when the checkpoint is on disk.</param>
    /// <param name="made">The samples of its state. Null to make them from its files.</param>
    /// <returns>The checkpoint with these results.</returns>
    public Task<WrittenCheckpoint?> AddSamples(Task<WrittenCheckpoint?> saved, FinishSamples? made = null) =>
        Enqueue(saved, checkpoint =>
        {
            if (!checkpoint.HasSampleMetrics || !File.Exists(PicturePath(checkpoint.Manifest.Step)))
            {
                checkpoint = WriteSamples(checkpoint, made ?? Samples.MakeAlone(checkpoint));
            }

            return NotEvaluated is { } reason && checkpoint.Evaluation is null
                ? WriteEvaluation(
                    checkpoint,
                    (new Dictionary<string, double>(), new Dictionary<string, string> { ["evaluation"] = reason })
                )
                : checkpoint;
        });

    /// <summary>Reports a checkpoint as it is, after the results of all earlier ones.</summary>
    public void ReportWithoutSamples(Task<WrittenCheckpoint?> saved) => Enqueue(saved, checkpoint => checkpoint);

    /// <summary>Reports a checkpoint as it is, and waits for that. Call it if a failure ends the trial, so that no later run would report it.</summary>
    public void ReportBeforeFailure(Task<WrittenCheckpoint?> saved, CancellationToken abort)
    {
        ReportWithoutSamples(saved);
        Wait(unfinished: 0, abort);
    }

    /// <summary>Adds metrics to a checkpoint unless it has been measured, and reports the checkpoint.</summary>
    public void AddMetrics(Task<WrittenCheckpoint?> saved, IReadOnlyDictionary<string, double> metrics) =>
        Enqueue(saved, checkpoint =>
            checkpoint.HasSampleMetrics
                ? checkpoint
                : CheckpointFolder.AddSampleMetrics(checkpoint, metrics, claim: run.Checkpoints.Claim)
        );

    /// <summary>Writes the picture of a step, on the calling thread.</summary>
    public void WritePicture(int step, byte[] png) =>
        Write(() =>
        {
            WritePicture(PicturePath(step), png);
            return step;
        });

    /// <summary>Adds the metrics of an evaluation to a checkpoint, and reports the checkpoint again.</summary>
    /// <param name="sampled">The result of <see cref="AddSamples"/>.</param>
    /// <param name="compute">Computes the metrics, on the thread of this class.</param>
    public void AddEvaluation(
        Task<WrittenCheckpoint?> sampled,
        Func<WrittenCheckpoint, CancellationToken, Figures> compute
    ) => Enqueue(sampled, checkpoint => WriteEvaluation(checkpoint, compute(checkpoint, _leaving.Token)));

    /// <summary>Writes the picture of the trial's start, and reports its metrics if it has any.</summary>
    /// <param name="compute">Runs on the thread of this class.</param>
    public void ReportStart(int step, Func<CancellationToken, StartResult> compute) =>
        _thread.Enqueue(() =>
        {
            var start = compute(_leaving.Token);
            var report = Write(() =>
            {
                if (start.Png is { } png)
                {
                    WritePicture(PicturePath(step), png);
                }

                return new StepReport(step, start.Metrics);
            });
            if (report.Metrics.Count > 0)
            {
                run.StartMeasured!(report);
            }
        });

    /// <summary>Waits until at most <paramref name="unfinished"/> jobs are left. There is no timeout: large networks need minutes on a CPU.</summary>
    public void Wait(int unfinished, CancellationToken abort) => Wait(unfinished, Timeout.InfiniteTimeSpan, abort);

    /// <summary>Waits until at most <paramref name="unfinished"/> jobs are left. Returns false if one job takes longer than the timeout.</summary>
    public bool Wait(int unfinished, TimeSpan timeout, CancellationToken abort)
    {
        var start = Stopwatch.GetTimestamp();
        var isDone = _thread.Wait(unfinished, timeout, abort);
        Waited += Stopwatch.GetElapsedTime(start);
        return isDone;
    }

    /// <summary>Cancels all jobs, without waiting for the running one. The next run computes what's missing.</summary>
    /// <remarks>It may follow <see cref="Dispose"/>, because a replica that loads a state ends its results.</remarks>
    public void Cancel()
    {
        if (!_leaving.IsCancellationRequested)
        {
            _leaving.Cancel();
        }
    }

    /// <summary>Cancels all jobs, and waits until the running one no longer uses the replica.</summary>
    public void Dispose()
    {
        Cancel();
        _thread.Dispose();
        Samples.Dispose();
        _leaving.Dispose();
    }

    /// <summary>Queues a job that adds a result. It returns null if the checkpoint is gone or damaged.</summary>
    private Task<WrittenCheckpoint?> Enqueue(
        Task<WrittenCheckpoint?> before,
        Func<WrittenCheckpoint, WrittenCheckpoint> add
    ) =>
        _thread.Enqueue(() =>
        {
            _leaving.Token.ThrowIfCancellationRequested();
            if (before.WaitAsync(_leaving.Token).GetAwaiter().GetResult() is not { } checkpoint)
            {
                return null;
            }

            try
            {
                using var measuring = new MeasuringScope(checkpoint.Manifest.Step);
                checkpoint = Write(() => run.Replica.ComputeResult(() => add(checkpoint)));
            }
            catch (CheckpointException e) when (e.Fault is CheckpointFault.Missing or CheckpointFault.Damaged)
            {
                run.CheckpointUnreadable(e);
                return null;
            }
            catch (ChildException e) when (e.Fault == ChildFault.Refused)
            {
                // A refusal ends the trial, so no later run would report its weights.
                run.CheckpointWritten(checkpoint);
                throw;
            }

            run.CheckpointWritten(checkpoint);
            return checkpoint;
        });

    private WrittenCheckpoint WriteEvaluation(WrittenCheckpoint checkpoint, Figures figures) =>
        Write(() =>
            CheckpointFolder.AddEvaluation(
                checkpoint,
                figures.Metrics,
                figures.LeftOut,
                run.Evaluation?.Test?.PixelsSha256,
                run.Checkpoints.Claim
            )
        );

    private WrittenCheckpoint WriteSamples(WrittenCheckpoint checkpoint, FinishSamples finish)
    {
        var test = run.GetHeldOut(_leaving.Token);
        var (png, sets) = finish();
        var badRows = sets.SelectMany(set => set.BadRows).ToDictionary();
        return Write(() =>
        {
            WritePicture(PicturePath(checkpoint.Manifest.Step), png);
            return CheckpointFolder.AddSampleMetrics(
                checkpoint,
                MetricSet.Merge(sets),
                test?.PixelsSha256,
                run.Checkpoints.Claim,
                badRows
            );
        });
    }

    /// <summary>Writes a result unless the run has ended or the GPU has run short of memory. If the disk is full, retries only the write.</summary>
    private T Write<T>(Func<T> write)
    {
        _leaving.Token.ThrowIfCancellationRequested();
        run.Replica.ThrowIfUnreliable();
        return run.Output.WriteWithRetry(WriteIfOwn, _leaving.Token);

        T WriteIfOwn()
        {
            run.Checkpoints.RequireClaim();
            return write();
        }
    }

    private string PicturePath(int step) => Path.Combine(run.SamplesFolder, TrialFolders.NamePicture(step));

    private void WritePicture(string path, byte[] png)
    {
        try
        {
            run.Checkpoints.Claim.Write(path, pinned =>
            {
                Directory.CreateDirectory(Path.GetDirectoryName(pinned)!);
                AtomicFile.Write(pinned, file => file.Write(png));
            });
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw CheckpointException.CannotWrite(path, e);
        }
    }
}
