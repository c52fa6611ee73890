using DivCo.Images.Packs;

namespace DivCo.Tasks.Evaluation;

/// <summary>Recent results that the trials of a sweep share within this process. Any thread may use it, and nobody may change a result.</summary>
/// <param name="sweep">Identifies the sweep. Other sweeps never get its results, because they may have other metrics.</param>
public sealed class SweepMemo(string sweep)
{
    /// <summary>The limit for all sweeps together. The oldest results go first.</summary>
    private const long MostBytes = 64 << 20;

    private const long BytesOfEntry = 16 << 10;

    private static readonly OrderedDictionary<(string Sweep, Digest Key), (object Result, long Bytes)> _entries = [];
    private static long _bytes;

    /// <summary>Returns a result, or null if there is none.</summary>
    /// <param name="key">Hash of all that the result depends on.</param>
    internal T? Find<T>(Digest key)
        where T : class
    {
        lock (_entries)
        {
            return _entries.GetValueOrDefault((sweep, key)).Result as T;
        }
    }

    /// <param name="bytes">The size of the result's large arrays.</param>
    internal void Add(Digest key, object result, long bytes)
    {
        lock (_entries)
        {
            if (_entries.TryAdd((sweep, key), (result, bytes + BytesOfEntry)))
            {
                _bytes += bytes + BytesOfEntry;
            }

            while (_bytes > MostBytes)
            {
                _bytes -= _entries.GetAt(0).Value.Bytes;
                _entries.RemoveAt(0);
            }
        }
    }
}
