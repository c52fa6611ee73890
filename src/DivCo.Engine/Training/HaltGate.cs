namespace DivCo.Engine.Training;

/// <summary>Passes a request to halt on to a run. A run that would lose steps can hold it back, until its ranks have halted together.</summary>
public sealed class HaltGate : IDisposable
{
    /// <summary>The longest delay. A trial waits a little longer for the only worker that has its state.</summary>
    private static readonly TimeSpan _patience = TimeSpan.FromMinutes(4);

    private readonly CancellationToken _request;
    private readonly CancellationTokenSource _abort;
    private readonly CancellationTokenRegistration _onRequest;
    private int _isHeld;

    public HaltGate(TimeProvider time, CancellationToken request)
    {
        _request = request;
        _abort = new(Timeout.InfiniteTimeSpan, time);
        _onRequest = request.Register(PassOn);
    }

    /// <summary>Cancelled when the run must end at once.</summary>
    public CancellationToken Abort => _abort.Token;

    public bool IsRequested => _request.IsCancellationRequested;

    public void Dispose()
    {
        _onRequest.Dispose();
        _abort.Dispose();
    }

    public void Hold() => Interlocked.Exchange(ref _isHeld, 1);

    public void Release()
    {
        Interlocked.Exchange(ref _isHeld, 0);
        if (IsRequested)
        {
            _abort.Cancel();
        }
    }

    private void PassOn()
    {
        if (Volatile.Read(ref _isHeld) == 1)
        {
            _abort.CancelAfter(_patience);
        }
        else
        {
            _abort.Cancel();
        }
    }
}
