using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;

namespace DivCo.Engine.Checkpoints;

/// <summary>
/// Pauses the training while its output can't be written, for example because a disk is full or read-only. If a writer fails, it closes the gate,
/// retries, and opens the gate after success. The training checks the gate between steps. Thread-safe.
/// </summary>
[SuppressMessage("Design", "CA1001", Justification = "The event never creates a wait handle.")]
public sealed class OutputGate
{
    private static readonly TimeSpan _firstPause = TimeSpan.FromSeconds(0.5);
    private static readonly TimeSpan _longestPause = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan _patience = TimeSpan.FromMinutes(2);

    private readonly Lock _lock = new();
    private readonly Dictionary<object, string> _blockers = [];
    private readonly ManualResetEventSlim _open = new(initialState: true);

    /// <summary>Output that can't be written, and the reason. Null while the gate is open.</summary>
    public string? Blocker
    {
        get
        {
            lock (_lock)
            {
                return _blockers.Values.FirstOrDefault();
            }
        }
    }

    /// <summary>Returns the delay before the next attempt.</summary>
    /// <param name="attempts">Number of failed attempts so far.</param>
    public static TimeSpan RetryDelay(int attempts) =>
        TimeSpan.FromTicks(Math.Min(_longestPause.Ticks, _firstPause.Ticks << Math.Min(attempts - 1, 8)));

    /// <summary>Total time spent in <see cref="WaitUntilOpen"/>. Only the training's thread may read it.</summary>
    internal TimeSpan Waited { get; private set; }

    /// <summary>Closes the gate.</summary>
    /// <param name="writer">Object that identifies the writer. Pass the same object to <see cref="Open"/>.</param>
    /// <param name="blocker">Output that can't be written, and the reason.</param>
    public void Close(object writer, string blocker)
    {
        lock (_lock)
        {
            _blockers[writer] = blocker;
            _open.Reset();
        }
    }

    /// <summary>Records that a writer's output can be written again. The gate opens when this is true for all writers.</summary>
    public void Open(object writer)
    {
        lock (_lock)
        {
            if (_blockers.Remove(writer) && _blockers.Count == 0)
            {
                _open.Set();
            }
        }
    }

    /// <summary>Waits until the gate is open. There is no timeout: users see the problem, and can fix it or cancel the trial.</summary>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled.</exception>
    public void WaitUntilOpen(CancellationToken abort)
    {
        var start = Stopwatch.GetTimestamp();
        _open.Wait(abort);
        Waited += Stopwatch.GetElapsedTime(start);
    }

    /// <summary>
    /// Waits for a writer, however long it takes. After two minutes, the gate closes until the writer is done, so that users see the problem.
    /// </summary>
    /// <param name="wait">Waits for the writer, at most for the given time. Returns false if the time ran out.</param>
    /// <param name="blocker">Output that can't be written, and the reason.</param>
    public void WaitForWriter(Func<TimeSpan, bool> wait, string blocker)
    {
        try
        {
            while (!wait(_patience))
            {
                Close(wait, blocker);
            }
        }
        finally
        {
            Open(wait);
        }
    }

    /// <summary>Writes output, and retries while the file system reports errors. The gate stays closed until a retry succeeds.</summary>
    /// <param name="write">Writes the output. It must be safe to repeat after a failure.</param>
    /// <param name="giveUp">Stops the retries. The last error is then thrown.</param>
    public T WriteWithRetry<T>(Func<T> write, CancellationToken giveUp)
    {
        var writer = new object();
        try
        {
            for (var attempts = 1; ; attempts++)
            {
                try
                {
                    return write();
                }
                catch (CheckpointException e)
                    when (e.Fault == CheckpointFault.Storage && !giveUp.IsCancellationRequested)
                {
                    Close(writer, $"cannot write {e.File}: {e.InnerException?.Message ?? e.Reason}");
                    giveUp.WaitHandle.WaitOne(RetryDelay(attempts));
                }
            }
        }
        finally
        {
            Open(writer);
        }
    }
}
