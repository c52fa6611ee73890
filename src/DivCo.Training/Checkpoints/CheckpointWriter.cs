using System.Collections.Concurrent;
using System.Diagnostics;
using System.Runtime.ExceptionServices;

namespace DivCo.Training.Checkpoints;

/// <summary>
/// Background writer for checkpoints, so that training steps don't wait for the disk. While one checkpoint is being written, at most
/// <see cref="Capacity"/> others can be queued. If the queue is full, the training waits. If a write fails, the next call of Enqueue or
/// <see cref="Flush"/> throws the exception once, and later checkpoints are still written. Must be called from a single thread.
/// </summary>
public sealed class CheckpointWriter : IDisposable
{
    /// <summary>Maximum number of queued snapshots. Each is a copy of all weights and moments.</summary>
    public const int Capacity = 1;

    private static readonly TimeSpan DisposeTimeout = TimeSpan.FromSeconds(30);

    private readonly CheckpointFolder _folder;
    private readonly Action<WrittenCheckpoint> _written;
    private readonly BlockingCollection<Func<CheckpointFolder, WrittenCheckpoint>> _queue = new(Capacity);
    private readonly Lock _gate = new();
    private readonly ManualResetEventSlim _idle = new(initialState: true);
    private readonly Thread _thread;
    private int _pending;
    private ExceptionDispatchInfo? _failure;

    /// <summary>Starts the writer's thread, which first deletes unfinished checkpoints of earlier processes in <paramref name="folder"/>.</summary>
    /// <param name="written">Called on the writer's thread when a checkpoint is on disk. Its exceptions are reported like failed writes.</param>
    public CheckpointWriter(CheckpointFolder folder, Action<WrittenCheckpoint> written)
    {
        (_folder, _written) = (folder, written);
        _thread = new Thread(Run) { Name = "checkpoint writer", IsBackground = true };
        _thread.Start();
    }

    /// <summary>Total time that the training has waited for checkpoints.</summary>
    public TimeSpan Waited { get; private set; }

    /// <summary>Queues a snapshot. Its tensors must not change afterwards.</summary>
    /// <exception cref="CheckpointException">An earlier checkpoint couldn't be written. This snapshot wasn't queued.</exception>
    /// <exception cref="TimeoutException">The queue stayed full for <paramref name="timeout"/>. This snapshot wasn't queued.</exception>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled while waiting.</exception>
    public void Enqueue(TrainingSnapshot snapshot, CheckpointFacts facts, TimeSpan timeout, CancellationToken abort) =>
        Enqueue(snapshot.Step, folder => folder.Write(snapshot, facts), timeout, abort);

    /// <summary>
    /// Queues a function that creates and writes a checkpoint. Use this overload if the facts or tensors are slow to compute. Throws the same
    /// exceptions as the other overload.
    /// </summary>
    /// <param name="step">Step of the checkpoint.</param>
    /// <param name="write">Creates and writes the checkpoint on the writer's thread.</param>
    /// <param name="timeout">Longest wait for a place in the queue.</param>
    /// <param name="abort">Cancels the wait.</param>
    public void Enqueue(
        int step,
        Func<CheckpointFolder, WrittenCheckpoint> write,
        TimeSpan timeout,
        CancellationToken abort
    )
    {
        ThrowFailure();
        Count(+1);
        long start = Stopwatch.GetTimestamp();
        bool taken = false;
        try
        {
            taken = _queue.TryAdd(write, (int)timeout.TotalMilliseconds, abort);
        }
        finally
        {
            Waited += Stopwatch.GetElapsedTime(start);
            if (!taken)
            {
                Count(-1);
            }
        }

        if (!taken)
        {
            throw new TimeoutException(DescribeTimeout($"take the checkpoint of step {step}", timeout));
        }
    }

    /// <summary>Waits until all queued checkpoints are on disk, and the writer's callback was called for each of them.</summary>
    /// <exception cref="CheckpointException">A checkpoint couldn't be written.</exception>
    /// <exception cref="TimeoutException">
    /// The writer didn't finish within <paramref name="timeout"/>. The writer continues in the background.
    /// </exception>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled while waiting.</exception>
    public void Flush(TimeSpan timeout, CancellationToken abort)
    {
        long start = Stopwatch.GetTimestamp();
        bool done = _idle.Wait(timeout, abort);
        Waited += Stopwatch.GetElapsedTime(start);
        ThrowFailure();
        if (!done)
        {
            throw new TimeoutException(DescribeTimeout("write the queued checkpoints", timeout));
        }
    }

    /// <summary>Writes the queued checkpoints, waiting at most 30 seconds. Errors are ignored here, so call <see cref="Flush"/> first.</summary>
    public void Dispose()
    {
        _queue.CompleteAdding();
        if (_thread.Join(DisposeTimeout))
        {
            _queue.Dispose();
            _idle.Dispose();
        }
    }

    private void Run()
    {
        RunGuarded(_folder.RemoveUnfinished);
        foreach (Func<CheckpointFolder, WrittenCheckpoint> write in _queue.GetConsumingEnumerable())
        {
            RunGuarded(() => _written(write(_folder)));
            Count(-1);
        }
    }

    private void RunGuarded(Action action)
    {
        try
        {
            action();
        }
#pragma warning disable CA1031 // Pass every exception on to the caller. An unhandled one would end the process.
        catch (Exception e)
#pragma warning restore CA1031
        {
            lock (_gate)
            {
                _failure ??= ExceptionDispatchInfo.Capture(e);
            }
        }
    }

    private void Count(int change)
    {
        lock (_gate)
        {
            _pending += change;
            if (_pending == 0)
            {
                _idle.Set();
            }
            else
            {
                _idle.Reset();
            }
        }
    }

    private void ThrowFailure()
    {
        ExceptionDispatchInfo? failure;
        lock (_gate)
        {
            (failure, _failure) = (_failure, null);
        }

        failure?.Throw();
    }

    private string DescribeTimeout(string what, TimeSpan timeout) =>
        $"the checkpoint writer of {_folder.Root} did not {what} within {timeout.TotalSeconds:0.#} s: the file system is too slow or does not respond";
}
