using DivCo.Children;

namespace DivCo.Workers;

/// <summary>The time limit of a step's check. Like a worker, it first interrupts the child, which then prints its stack, and then kills it.</summary>
internal sealed class CheckDeadline : IDisposable
{
    /// <summary>A check gets as much time as a worker's first update.</summary>
    private const int StallFactor = 3;

    private const int LeastMinutes = 2;

    private static readonly TimeSpan _grace = TimeSpan.FromSeconds(5);

    private readonly TimeSpan _limit;
    private readonly CancellationTokenSource _expiry = new();
    private readonly CancellationTokenSource _kill;

    /// <param name="kill">Kills the child earlier.</param>
    public CheckDeadline(double stallMinutes, CancellationToken kill)
    {
        var minutes = StallFactor * stallMinutes;
        _limit = TimeSpan.FromMinutes(Math.Max(LeastMinutes, minutes));
        Monitor = new() { Progressed = Restart };
        _expiry.Token.Register(Monitor.Interrupt);
        _kill = CancellationTokenSource.CreateLinkedTokenSource(kill);
        Restart();
    }

    public ChildMonitor Monitor { get; }

    public CancellationToken Kill => _kill.Token;

    public bool HasExpired => _expiry.IsCancellationRequested;

    /// <summary>Returns the error of a check that has failed after the limit.</summary>
    public string Explain(ChildException failure) =>
        $"its check didn't end within {_limit.TotalMinutes:0.#} minutes; if the loop is only slow, raise DIVCO_SERVER_STALL_MINUTES"
        + (failure.Fault == ChildFault.Crash ? "" : $"\n{failure.Message}");

    public void Dispose()
    {
        _expiry.Dispose();
        _kill.Dispose();
    }

    private void Restart()
    {
        _expiry.CancelAfter(_limit);
        _kill.CancelAfter(_limit + _grace);
    }
}
