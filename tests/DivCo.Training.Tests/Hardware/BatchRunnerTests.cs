using DivCo.Platform;

namespace DivCo.Training.Tests.Hardware;

public sealed class BatchRunnerTests
{
    private static readonly TimeSpan _deadline = TimeSpan.FromMinutes(1);

    [Fact]
    public void Batches_run_at_the_same_time_and_their_results_come_in_order()
    {
        var cancel = TestContext.Current.CancellationToken;
        using var meeting = new Barrier(3);
        var results = new BatchRunner(3, cancel).Run("test", 9, batch =>
            meeting.SignalAndWait(_deadline, cancel) ? batch : -1
        );
        Assert.Equal([0, 1, 2, 3, 4, 5, 6, 7, 8], results);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(4)]
    public void Only_a_few_batches_run_ahead_and_none_outlives_a_cancellation(int threads)
    {
        using var cancel = new CancellationTokenSource();
        var started = 0;
        var ended = 0;
        var taken = 0;
        var batches = new BatchRunner(threads, cancel.Token).Run("test", long.MaxValue, _ =>
        {
            Interlocked.Increment(ref started);
            Thread.SpinWait(10_000);
            return Interlocked.Increment(ref ended);
        });
        Assert.Throws<OperationCanceledException>(() =>
        {
            foreach (var _ in batches)
            {
                Assert.InRange(started, ++taken, taken + threads);
                if (taken == 20)
                {
                    cancel.Cancel();
                }
            }
        });
        Assert.Equal((20, started), (taken, ended));
    }

    [Fact]
    public void The_error_of_a_batch_reaches_the_caller() =>
        Assert.Throws<IOException>(() =>
            new BatchRunner(2, TestContext.Current.CancellationToken)
                .Run("test", 10, batch => batch == 5 ? throw new IOException("full") : batch)
                .ToList()
        );
}
