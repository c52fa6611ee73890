namespace DivCo.Collectives.Exchange;

/// <summary>
/// A cache with one value for each trial, such as the trial's newest quorum (all workers that train it together). If the cache is full, it evicts the
/// trials that were updated longest ago, except those in use. If a worker of an older quorum connects, the newest quorum shows that it must be
/// refused. After the trial was evicted, such a worker waits until it times out.
/// </summary>
/// <param name="isInUse">Returns true if a value must not be evicted.</param>
/// <param name="limit">Maximum number of trials. The cache exceeds it only if more trials are in use.</param>
internal sealed class RecentTrials<T>(Func<T, bool> isInUse, int limit = 256)
    where T : class
{
    // Ordered by the last call of Set, the oldest first.
    private readonly OrderedDictionary<string, T> _newest = [];

    public int Count => _newest.Count;

    public T? Get(string trialId) => _newest.GetValueOrDefault(trialId);

    public void Remove(string trialId) => _newest.Remove(trialId);

    public void Set(string trialId, T newest)
    {
        _newest.Remove(trialId);
        _newest.Add(trialId, newest);
        for (var i = 0; i < _newest.Count - 1 && _newest.Count > limit; )
        {
            if (isInUse(_newest.GetAt(i).Value))
            {
                i++;
            }
            else
            {
                _newest.RemoveAt(i);
            }
        }
    }
}
