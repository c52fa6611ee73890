namespace DivCo.Training.Tests;

/// <summary>A thread that collects garbage and runs finalizers without a pause, until it's disposed.</summary>
internal sealed class ForcedCollections : IDisposable
{
    private readonly Thread _collector;
    private volatile bool _isDone;
    private int _count;

    /// <param name="generation">The oldest generation to collect. 0 is much faster, and still frees temporary objects.</param>
    public ForcedCollections(int generation = 2)
    {
        _collector = new Thread(() => Collect(generation));
        _collector.Start();
    }

    public int Count => Volatile.Read(ref _count);

    public void Dispose()
    {
        _isDone = true;
        _collector.Join();
    }

    private void Collect(int generation)
    {
        while (!_isDone)
        {
            GC.Collect(generation);
            GC.WaitForPendingFinalizers();
            Interlocked.Increment(ref _count);
        }
    }
}
