using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using DivCo.Images;

namespace DivCo.Tasks.Evaluation.FeatureNets;

/// <summary>Values that a process computes once for an open data set. They stay in memory as long as the data set does.</summary>
internal sealed class DatasetMemo<T>
    where T : class
{
    private readonly ConditionalWeakTable<Dataset, ConcurrentDictionary<string, Entry>> _entries = [];

    /// <param name="key">Describes everything that the value depends on, besides the data set.</param>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled while another thread computed the value.</exception>
    public T GetOrCompute(Dataset data, string key, Func<T> compute, CancellationToken abort)
    {
        var entry = _entries.GetOrCreateValue(data).GetOrAdd(key, _ => new Entry(new SemaphoreSlim(1)));
        entry.Gate.Wait(abort);
        try
        {
            return entry.Value ??= compute();
        }
        finally
        {
            entry.Gate.Release();
        }
    }

    private sealed record Entry(SemaphoreSlim Gate)
    {
        public T? Value { get; set; }
    }
}
