using System.Collections.Concurrent;

namespace DivCo.Engine.Checkpoints;

/// <summary>A background thread that runs jobs in order, so that training steps don't wait for them. Must be called from a single thread.</summary>
internal sealed class JobThread : IDisposable
{
    private readonly BlockingCollection<Action> _queue = [];

    /// <summary>The jobs whose outcome <see cref="Wait"/> hasn't seen yet, oldest first.</summary>
    private readonly Queue<Task> _jobs = [];
    private readonly Thread _thread;

    public JobThread(string name)
    {
        _thread = new Thread(RunJobs) { Name = name, IsBackground = true };
        _thread.Start();
    }

    /// <summary>Queues a job. If it fails, later jobs still run.</summary>
    public Task<T> Enqueue<T>(Func<T> job)
    {
        var outcome = new TaskCompletionSource<T>();
        _jobs.Enqueue(outcome.Task);
        _queue.Add(() =>
        {
            try
            {
                outcome.SetResult(job());
            }
#pragma warning disable CA1031 // Wait throws it again. An unhandled exception would end the process.
            catch (Exception e)
#pragma warning restore CA1031
            {
                outcome.SetException(e);
            }
        });
        return outcome.Task;
    }

    /// <inheritdoc cref="Enqueue{T}"/>
    public void Enqueue(Action job) =>
        Enqueue(() =>
        {
            job();
            return true;
        });

    /// <summary>Waits until at most <paramref name="unfinished"/> jobs are left. Throws the exception of a job that failed, once.</summary>
    /// <returns>False if a job took longer than <paramref name="timeout"/>. The job continues.</returns>
    public bool Wait(int unfinished, TimeSpan timeout, CancellationToken abort)
    {
        while (_jobs.TryPeek(out var oldest) && (oldest.IsCompleted || _jobs.Count > unfinished))
        {
            if (Task.WaitAny([oldest], (int)timeout.TotalMilliseconds, abort) < 0)
            {
                return false;
            }

            _jobs.Dequeue().GetAwaiter().GetResult();
        }

        return true;
    }

    /// <summary>Runs the queued jobs to their end. Ignores their errors.</summary>
    public void Dispose()
    {
        _queue.CompleteAdding();
        _thread.Join();
        _queue.Dispose();
    }

    private void RunJobs()
    {
        foreach (var job in _queue.GetConsumingEnumerable())
        {
            job();
        }
    }
}
