using System.Collections.Concurrent;

namespace DivCo.Workers;

/// <summary>
/// The children of this process that use one GPU. In a container, the driver can't say which memory is theirs. So while there are any, the memory of
/// other programs counts as it was before the first child started.
/// </summary>
public sealed class GpuChildren
{
    private static readonly ConcurrentDictionary<Guid, GpuChildren> _byGpu = [];

    private readonly Lock _gate = new();
    private int _count;
    private long _starts;
    private long _takenBytes;

    public static GpuChildren For(Guid gpu) => _byGpu.GetOrAdd(gpu, _ => new());

    /// <summary>Counts a child until the result is disposed. Call it before the child starts, and dispose it after the child has ended.</summary>
    public IDisposable Add()
    {
        lock (_gate)
        {
            _count++;
            _starts++;
            return new Child(this);
        }
    }

    /// <summary>Returns the bytes that other programs hold.</summary>
    /// <param name="read">Returns the bytes that all other processes hold, including the children. It may block.</param>
    public long FindTakenBytes(Func<long> read)
    {
        long starts;
        lock (_gate)
        {
            if (_count > 0)
            {
                return _takenBytes;
            }

            starts = _starts;
        }

        var taken = read();
        lock (_gate)
        {
            _takenBytes = starts == _starts ? taken : _takenBytes;
            return _takenBytes;
        }
    }

    private sealed class Child(GpuChildren all) : IDisposable
    {
        private bool _hasEnded;

        public void Dispose()
        {
            lock (all._gate)
            {
                all._count -= _hasEnded ? 0 : 1;
                _hasEnded = true;
            }
        }
    }
}
