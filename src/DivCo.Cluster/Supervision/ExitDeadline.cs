namespace DivCo.Cluster.Supervision;

/// <summary>Ends the process of a server that takes too long to leave its cluster. Dispose it when the server has ended.</summary>
internal sealed class ExitDeadline : IDisposable
{
    private Timer? _timer;

    public void Begin(TimeSpan limit, ServerRestart restart) =>
        _timer = new Timer(_ => Exit(limit, restart), null, limit, Timeout.InfiniteTimeSpan);

    public void Dispose() => _timer?.Dispose();

    private static void Exit(TimeSpan limit, ServerRestart restart)
    {
        Console.Error.WriteLine(
            $"divco: couldn't leave the cluster within {limit.TotalSeconds} s; ending anyway, the other servers will notice"
        );
        Supervisor.Exit(restart.Finish());
    }
}
