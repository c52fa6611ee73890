using DivCo.Engine.Checkpoints;

namespace DivCo.Training.Tests.Checkpoints;

public sealed class JobThreadTests
{
    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public void A_failure_is_thrown_once_and_later_jobs_still_run_in_order()
    {
        List<int> done = [];
        using var thread = new JobThread("test");
        thread.Enqueue(() => done.Add(1));
        thread.Enqueue(() => throw new InvalidOperationException());
        thread.Enqueue(() => done.Add(3));
        Assert.Throws<InvalidOperationException>(() => thread.Wait(0, Timeout.InfiniteTimeSpan, Token));
        Assert.True(thread.Wait(0, Timeout.InfiniteTimeSpan, Token));
        Assert.Equal([1, 3], done);
    }

    [Fact]
    public void A_wait_that_times_out_or_is_cancelled_drops_no_job()
    {
        using var release = new ManualResetEventSlim();
        var isDone = false;
        using (var thread = new JobThread("test"))
        {
            thread.Enqueue(() => release.Wait(Token));
            _ = thread.Enqueue(() => isDone = true);
            Assert.True(thread.Wait(2, TimeSpan.Zero, Token));
            Assert.False(thread.Wait(1, TimeSpan.Zero, Token));
            Assert.ThrowsAny<OperationCanceledException>(() =>
                thread.Wait(0, Timeout.InfiniteTimeSpan, new CancellationToken(canceled: true))
            );
            release.Set();
        }

        Assert.True(isDone);
    }
}
