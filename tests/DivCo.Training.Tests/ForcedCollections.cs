namespace DivCo.Training.Tests;

/// <summary>A thread that collects garbage and runs finalizers without a pause, until it's disposed.</summary>
internal sealed class ForcedCollections : IDisposable
{
    private readonly Thread _collector;
    private volatile bool _isDone;
    private int _count;

    public ForcedCollections()
    {
        _collector = new Thread(Collect);
        _collector.Start();
    }

    public int Count => Volatile.Read(ref _count);

    public void Dispose()
    {
        _isDone = true;
        _collector.Join();
    }

    private void Collect()
    {
        while (!_isDone)
        {
            GC.Collect();
            GC.WaitForPendingFinalizers();
            Interlocked.Increment(ref _count);
        }
    }
}
