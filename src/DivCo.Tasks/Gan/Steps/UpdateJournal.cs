using DivCo.Engine.Diagnosis;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The history of a built-in task's updates. A CPU adds each update at once. A GPU collects the numbers in a ring in its own memory, so the host
/// waits only when somebody reads the history.
/// </summary>
internal sealed class UpdateJournal : IDisposable
{
    /// <summary>The most numbers of an update.</summary>
    private const int Width = 64;

    private readonly GanTask _task;
    private readonly List<Entry> _unread = [];
    private readonly int _mostUnread;
    private readonly int _rows;

    /// <summary>[rows, width], float64. Null on a CPU.</summary>
    private readonly Tensor? _ring;
    private TrainingHistory _history = TrainingHistory.Empty;
    private int _nextRow;

    public UpdateJournal(GanTask task)
    {
        _task = task;
        _mostUnread = (SkipLimit.CheckEvery + 1) * task.Updates.Count;

        // The rows of a snapshot must outlast one more step.
        _rows = _mostUnread + task.Updates.Count;
        _ring = task.Device.IsCpu ? null : task.Device.Zeros([_rows, Width], float64).DetachFromDisposeScope();
    }

    /// <inheritdoc cref="BuiltInReplica.KnownSkips"/>
    public SkipHistory KnownSkips => _history.Skips;

    /// <summary>Adds an update whose kernels were launched. A GPU waits only if nobody has read the history for too long.</summary>
    /// <param name="step">Number of steps before the update's.</param>
    public void Add(int step, UpdateNumbers numbers)
    {
        if (_ring is null)
        {
            _history = _history.Add([numbers.Decode(_task, step, ComputeDevice.Read<double>(numbers.Values))]);
            return;
        }

        if (_unread.Count == _mostUnread)
        {
            _ = Read();
        }

        using var scope = NewDisposeScope();
        _ring[_nextRow].narrow(0, 0, numbers.Values.NumberOfElements).copy_(numbers.Values);
        _unread.Add(new(step, numbers, _nextRow));
        _nextRow = (_nextRow + 1) % _rows;
    }

    /// <summary>Returns the history of all updates so far. Waits for a GPU that has new ones.</summary>
    public TrainingHistory Read()
    {
        // Several threads may read the state while the replica isn't changing.
        lock (_unread)
        {
            if (_unread.Count > 0)
            {
                var values = ComputeDevice.Read<double>(_ring!);
                var records = _unread.ConvertAll(entry =>
                    entry.Numbers.Decode(_task, entry.Step, values.AsSpan(entry.Row * Width, Width))
                );
                Replace(_history.Add(records));
            }

            return _history;
        }
    }

    /// <summary>Replaces the history of all updates so far.</summary>
    public void Replace(TrainingHistory history)
    {
        _unread.Clear();
        _history = history;
    }

    /// <summary>Returns the journal's content without waiting. It can be restored until the next step has ended.</summary>
    public Snapshot TakeSnapshot() => new(_history, [.. _unread]);

    public void Restore(Snapshot snapshot)
    {
        Replace(snapshot.History);
        _unread.AddRange(snapshot.Unread);
    }

    public void Dispose() => _ring?.Dispose();

    internal sealed record Snapshot(TrainingHistory History, Entry[] Unread);

    /// <param name="Row">The row of the ring that has the update's numbers.</param>
    internal sealed record Entry(int Step, UpdateNumbers Numbers, int Row);
}
