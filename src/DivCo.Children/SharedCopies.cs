using System.Diagnostics;
using DivCo.Platform;

namespace DivCo.Children;

/// <summary>
/// The copies of tensors that a trial's workers in this process have on the host. One worker makes each copy, and the others share it, so more
/// workers need hardly more memory. A copy lasts as long as any of its owners. Any thread may use this class.
/// </summary>
public sealed class SharedCopies
{
    /// <summary>Number of children that may construct a large module at once. Each has it on the host until it moves to the GPU.</summary>
    internal const int MaxConstructions = 2;

    private static readonly TimeSpan _pollPeriod = TimeSpan.FromMilliseconds(100);

    /// <summary>After this time, a worker no longer waits for the others. That only costs memory.</summary>
    private static readonly TimeSpan _patience = TimeSpan.FromMinutes(15);

    private static readonly List<(string Trial, WeakReference<SharedCopies> Copies)> _ofTrials = [];

    private readonly object _gate = new();
    private readonly List<(string Key, IShareable<object> Owner)> _owners = [];

    /// <summary>The keys of the copies that workers are making, and their <see cref="Phase"/>s.</summary>
    private readonly List<object> _running = [];
    private volatile bool _isModuleSmall;

    private enum Phase
    {
        Start,
        Construction,
        Write,
    }

    /// <summary>Returns the copies of a trial. Children can write to them, so no two trials share any.</summary>
    public static SharedCopies For(string trial)
    {
        lock (_ofTrials)
        {
            _ofTrials.RemoveAll(entry => !entry.Copies.TryGetTarget(out _));
            if (_ofTrials.FindLast(entry => entry.Trial == trial).Copies?.TryGetTarget(out var known) == true)
            {
                return known;
            }

            var copies = new SharedCopies();
            _ofTrials.Add((trial, new(copies)));
            return copies;
        }
    }

    /// <summary>Waits until no child of a large module starts any more, so that its copies don't add to those of the training.</summary>
    public void WaitForStarts(CancellationToken cancel)
    {
        lock (_gate)
        {
            WaitUntil(() => _isModuleSmall || !_running.Contains(Phase.Start), cancel);
        }
    }

    /// <summary>Waits until no checkpoint that <see cref="BeginWrite"/> has counted still needs its copy.</summary>
    public void WaitForWrites()
    {
        lock (_gate)
        {
            WaitUntil(() => !_running.Contains(Phase.Write), CancellationToken.None);
        }
    }

    /// <summary>Counts a checkpoint that leaves no room for another copy as being written, until the result is disposed. Workers that regroup meanwhile would make a second copy.</summary>
    public IDisposable BeginWrite() => Begin(Phase.Write, () => true, CancellationToken.None);

    /// <summary>Counts a child as starting, until the result is disposed.</summary>
    public IDisposable BeginStart() => Begin(Phase.Start, () => true, CancellationToken.None);

    /// <summary>Waits until a child may construct the module. Its turn lasts until the result is disposed.</summary>
    public IDisposable BeginConstruction(CancellationToken cancel) =>
        Begin(
            Phase.Construction,
            () => _isModuleSmall || _running.Count(work => work is Phase.Construction) < MaxConstructions,
            cancel
        );

    /// <summary>Lets all children start at once from now on.</summary>
    public void NoteSmallModule() => _isModuleSmall = true;

    /// <summary>Returns a copy, which the caller must dispose. Waits if another worker is making it.</summary>
    /// <param name="key">Identifies the copy's bytes.</param>
    /// <param name="create">Makes and verifies the copy, unless another worker has it.</param>
    /// <param name="skip">Called instead of <paramref name="create"/> if another worker has it.</param>
    public T Get<T>(string key, Func<T> create, Action<T> skip, CancellationToken cancel)
        where T : class, IShareable<T>
    {
        T? shared;
        using (Begin(key, () => !_running.Contains(key), cancel))
        {
            shared = Find<T>(key);
            if (shared is null)
            {
                return Add(key, create());
            }

            Add(key, shared);
        }

        try
        {
            skip(shared);
            return shared;
        }
        catch
        {
            shared.Dispose();
            throw;
        }
    }

    /// <summary>Lets other workers find a copy by a key, until its owner disposes it. Returns the copy.</summary>
    public T Add<T>(string key, T copy)
        where T : class, IShareable<T>
    {
        lock (_gate)
        {
            _owners.RemoveAll(entry => entry.Owner.IsDisposed);
            _owners.Add((key, copy));
            return copy;
        }
    }

    /// <summary>Returns a copy, which the caller must dispose. Null if no worker has it.</summary>
    public T? Find<T>(string key)
        where T : class
    {
        lock (_gate)
        {
            foreach (var owner in _owners.Where(one => one.Key == key).Select(one => one.Owner).OfType<IShareable<T>>())
            {
                try
                {
                    return owner.Share();
                }
                catch (ObjectDisposedException)
                {
                    // An owner may dispose its copy at any moment.
                }
            }

            return null;
        }
    }

    private Turn Begin(object work, Func<bool> mayBegin, CancellationToken cancel)
    {
        lock (_gate)
        {
            WaitUntil(mayBegin, cancel);
            _running.Add(work);
            return new(this, work);
        }
    }

    /// <remarks>Waiting counts as progress. If the other worker hangs, its own lack of progress ends that.</remarks>
    private void WaitUntil(Func<bool> isReady, CancellationToken cancel)
    {
        var start = Stopwatch.GetTimestamp();
        while (!isReady() && Stopwatch.GetElapsedTime(start) < _patience)
        {
            cancel.ThrowIfCancellationRequested();
            Monitor.Wait(_gate, _pollPeriod);
            ComputeCounter.Add();
        }
    }

    private sealed class Turn(SharedCopies copies, object work) : IDisposable
    {
        private bool _hasEnded;

        public void Dispose()
        {
            if (Interlocked.Exchange(ref _hasEnded, true))
            {
                return;
            }

            lock (copies._gate)
            {
                copies._running.Remove(work);
                Monitor.PulseAll(copies._gate);
            }
        }
    }
}

/// <summary>One of several owners of some bytes in memory.</summary>
public interface IShareable<out T> : IDisposable
{
    bool IsDisposed { get; }

    /// <summary>Returns another owner of the same bytes. They are freed when all owners are disposed.</summary>
    /// <exception cref="ObjectDisposedException">This owner is disposed.</exception>
    T Share();
}
