using DivCo.Api.V1;
using DivCo.Client;
using Grpc.Core;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cli.Tests.Connection;

public sealed class SweepFollowerTests
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(1);
    private readonly FakeTimeProvider _time = new();

    [Fact]
    public async Task The_time_limit_starts_at_the_first_failure_not_at_the_last_update()
    {
        await using var cluster = await FakeCluster.Start(FakeSweep.Demo());
        await using var sweeps = new SweepFollower("demo", () => [cluster.Address], Credentials.None, _timeout, _time)
            .FollowAsync(TestContext.Current.CancellationToken)
            .GetAsyncEnumerator(TestContext.Current.CancellationToken);
        Assert.True(await sweeps.MoveNextAsync());

        for (var step = 101; step <= 103; step++)
        {
            // The stream breaks after hours without an update, and the next server doesn't send an update for a while either.
            var next = sweeps.MoveNextAsync();
            _time.Advance(TimeSpan.FromHours(1));
            var watches = cluster.Calls.Count;
            cluster.Break();
            while (cluster.Calls.Count == watches && !next.IsCompleted)
            {
                await Task.Delay(10, TestContext.Current.CancellationToken);
            }

            cluster.Change(sweep => FakeSweep.With(sweep, State.Running, step));
            Assert.True(await next);
            Assert.Equal(step, sweeps.Current.Status.Trials[0].Step);
        }
    }

    [Fact]
    public async Task It_gives_up_if_no_server_answers_within_the_time_limit()
    {
        _time.AutoAdvanceAmount = _timeout;
        var follower = new SweepFollower("demo", () => [], Credentials.None, _timeout, _time);
        var failure = await Assert.ThrowsAsync<ClientException>(async () =>
            await follower
                .FollowAsync(TestContext.Current.CancellationToken)
                .FirstAsync(TestContext.Current.CancellationToken)
        );
        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
    }
}
