using DivCo.Formats;

namespace DivCo.Platform;

/// <summary>
/// Computes independent batches on several threads. Each batch runs on one thread, and the results come in order. So they have the same bits for any
/// number of threads.
/// </summary>
/// <param name="Threads">Number of batches that are computed at the same time.</param>
/// <param name="Abort">Stops the work after the running batches.</param>
public sealed record BatchRunner(int Threads, CancellationToken Abort)
{
    /// <summary>Computes on the calling thread, and can't be cancelled.</summary>
    public static BatchRunner Inline { get; } = new(1, CancellationToken.None);

    /// <summary>Gets the current activity, such as "generating images", and the share of it that is done.</summary>
    public Action<string, double>? Progress { get; init; }

    /// <summary>Refuses work that can't fit into memory.</summary>
    /// <param name="work">Subject of the message, such as "a batch of images".</param>
    /// <exception cref="InsufficientMemoryException">The message has both numbers and the advice.</exception>
    public static void CheckMemory(long needed, long available, string work, string advice)
    {
        if (needed > available)
        {
            throw new InsufficientMemoryException(
                $"{work} needs about {CountText.FormatBytes(needed)} of memory, but there are only {CountText.FormatBytes(available)}; {advice}"
            );
        }
    }

    /// <summary>Returns the result of each batch. Batches are computed as results are taken, so at most <see cref="Threads"/> + 1 are in memory.</summary>
    /// <exception cref="OperationCanceledException"><see cref="Abort"/> was cancelled.</exception>
    public IEnumerable<T> Run<T>(string activity, long batches, Func<long, T> compute)
    {
        Queue<Task<T>> running = [];
        try
        {
            for (long started = 0, done = 0; done < batches; done++)
            {
                Progress?.Invoke(activity, (double)done / batches);
                Abort.ThrowIfCancellationRequested();
                if (Threads == 1)
                {
                    yield return compute(done);
                    continue;
                }

                while (started < Math.Min(batches, done + Threads))
                {
                    running.Enqueue(Start(compute, started++));
                }

                var result = running.Dequeue().GetAwaiter().GetResult();
                if (started < batches)
                {
                    running.Enqueue(Start(compute, started++));
                }

                yield return result;
            }
        }
        finally
        {
            // The caller may free the tensors of the running batches as soon as this method ends.
            Task.WhenAll(running.Cast<Task>())
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing)
                .GetAwaiter()
                .GetResult();
        }
    }

    private static Task<T> Start<T>(Func<long, T> compute, long batch) => Task.Run(() => compute(batch));
}
