namespace DivCo.Workers;

/// <summary>Runs work that blocks its thread, so that Ctrl-C ends the command even if the work doesn't notice.</summary>
public static class Computation
{
    private static readonly TimeSpan _shutdownTimeout = TimeSpan.FromSeconds(10);

    /// <summary>Runs the work on another thread. When cancelled, waits up to 10 s, so that the work can save its progress.</summary>
    public static async Task<T> RunAsync<T>(Func<T> work, CancellationToken cancel)
    {
        var running = Task.Run(work, cancel);
        try
        {
            return await running.WaitAsync(cancel);
        }
        catch (OperationCanceledException)
        {
            await Task.WhenAny(running, Task.Delay(_shutdownTimeout, CancellationToken.None));
            throw;
        }
    }
}
