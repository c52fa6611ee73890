using DivCo.Cluster.Server;

namespace DivCo.Cluster.Tests.Server;

public sealed class NetworkChecksTests
{
    [Fact]
    public async Task One_check_runs_at_a_time_and_callers_can_stop_waiting_for_theirs()
    {
        var cancellation = TestContext.Current.CancellationToken;
        var first = new TaskCompletionSource<int>();
        var running = NetworkChecks.Run(() => first.Task, cancellation);
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(cancellation);
        var begun = 0;
        var waiting = NetworkChecks.Run(() => Task.FromResult(++begun), cancellation);
        var impatient = NetworkChecks.Run(() => Task.FromResult(++begun), timeout.Token);
        await timeout.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => impatient);
        Assert.Equal(0, begun);

        first.SetResult(7);
        Assert.Equal((7, 1), (await running, await waiting));
    }
}
