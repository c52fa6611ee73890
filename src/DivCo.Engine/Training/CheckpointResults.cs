using System.Diagnostics;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Engine.Training;

/// <summary>
/// Adds the results of a <see cref="RunMeasurement"/> to saved checkpoints, and reports them. It runs on rank 0, on a thread of its own.
/// </summary>
/// <remarks>
/// Checkpoints are reported in the order of the calls, and only those for recovery lack sample metrics. So a sweep's decisions don't depend on failures.
/// </remarks>
public sealed class CheckpointResults(TrainingRun run, CancellationToken runAbort) : IDisposable
{
    private readonly JobThread _thread = new("checkpoint results");
    private readonly CancellationTokenSource _leaving = CancellationTokenSource.CreateLinkedTokenSource(runAbort);
    private readonly List<IDisposable> _tools = [];

    /// <summary>Cancelled when the run ends.</summary>
    public CancellationToken Leaving => _leaving.Token;

    /// <summary>Total time that the training thread has waited for jobs.</summary>
    public TimeSpan Waited { get; private set; }

    /// <summary>Disposes something that jobs use, once the last one has ended. That may be after the end of the run.</summary>
    public void DisposeAfterJobs(IDisposable tool) => _tools.Add(tool);

    /// <summary>Queues a job that adds a result to a checkpoint, and reports the checkpoint. If the disk is full, the job is retried.</summary>
    /// <param name="saved">Completes when the checkpoint is on disk.</param>
    /// <returns>The checkpoint with the result. Null if it's gone or damaged.</returns>
    public Task<WrittenCheckpoint?> Add(
        Task<WrittenCheckpoint?> saved,
        Func<WrittenCheckpoint, WrittenCheckpoint> add
    ) =>
        _thread.Enqueue(() =>
        {
            Leaving.ThrowIfCancellationRequested();
            if (saved.WaitAsync(Leaving).GetAwaiter().GetResult() is not { } checkpoint)
            {
                return null;
            }

            try
            {
                checkpoint = Write(() => add(checkpoint));
            }
            catch (CheckpointException e) when (e.Fault is CheckpointFault.Missing or CheckpointFault.Damaged)
            {
                run.CheckpointUnreadable(e);
                return null;
            }

            run.CheckpointWritten(checkpoint);
            return checkpoint;
        });

    /// <summary>Queues a job that belongs to no checkpoint.</summary>
    public void Enqueue(Action job) => _thread.Enqueue(job);

    /// <summary>Reports a checkpoint as it is, after the results of all earlier ones.</summary>
    public void ReportWithoutSamples(Task<WrittenCheckpoint?> saved) => Add(saved, checkpoint => checkpoint);

    /// <summary>Reports a checkpoint as it is, and waits for that. Call it if a failure ends the trial, so that no later run would report it.</summary>
    public void ReportBeforeFailure(Task<WrittenCheckpoint?> saved, CancellationToken abort)
    {
        ReportWithoutSamples(saved);
        Wait(unfinished: 0, abort);
    }

    /// <summary>Adds metrics to a checkpoint unless it has been measured, and reports the checkpoint.</summary>
    public void AddMetrics(Task<WrittenCheckpoint?> saved, IReadOnlyDictionary<string, double> metrics) =>
        Add(saved, checkpoint =>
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

    public bool HasPicture(int step) => File.Exists(PicturePath(step));

    /// <summary>Writes a result unless the run has ended or the GPU has run short of memory. If the disk is full, retries only the write.</summary>
    public T Write<T>(Func<T> write)
    {
        Leaving.ThrowIfCancellationRequested();
        run.Replica.ThrowIfUnreliable();
        return run.Output.WriteWithRetry(WriteIfOwn, Leaving);

        T WriteIfOwn()
        {
            run.Checkpoints.RequireClaim();
            return write();
        }
    }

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
        _tools.ForEach(tool => tool.Dispose());
        _leaving.Dispose();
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
