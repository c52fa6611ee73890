namespace DivCo.Platform;

/// <summary>The number of computations of one worker, such as the batches of an evaluation. It shows progress while no update is made.</summary>
public sealed class ComputeCounter
{
    private static readonly AsyncLocal<ComputeCounter?> _current = new();

    private long _count;

    /// <summary>Any thread may read it.</summary>
    public long Count => Interlocked.Read(ref _count);

    /// <summary>The counter of the calling thread. Null if it has none.</summary>
    public static ComputeCounter? Current => _current.Value;

    /// <summary>Counts the computations of the calling thread from now on, and those of the threads and tasks that it starts.</summary>
    public void Attach() => _current.Value = this;

    public static void Add() => Current?.Increment();

    public void Increment() => Interlocked.Increment(ref _count);
}
