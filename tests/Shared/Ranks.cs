using System.Runtime.ExceptionServices;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;

namespace DivCo.Tests;

/// <summary>
/// Test runner for all ranks of a quorum, which is a set of workers that train a trial
/// together. The ranks run on threads of this process, like the devices of one server.
/// </summary>
internal static class Ranks
{
    private static readonly TimeSpan Deadline = TimeSpan.FromMinutes(10);

    public static readonly Uri Here = new("http://127.0.0.1:1/");

    /// <summary>Returns a quorum whose ranks are all in one process.</summary>
    public static Quorum LocalQuorum(int size, uint epoch = 1, string trialId = "sweep/0") =>
        new(
            trialId,
            epoch,
            [.. Enumerable.Range(0, size).Select(r => $"silo/cpu{r:D3}")],
            [.. Enumerable.Repeat(Here, size)]
        );

    public static T[] Run<T>(int workers, Func<Communicator, T> rank, ExchangeHub? hub = null, uint epoch = 1) =>
        Run([.. LocalQuorum(workers).Members], epoch, _ => TestContext.Current.CancellationToken, rank, hub);

    /// <param name="members">Device ids in ordinal order.</param>
    /// <param name="abort">Returns the token that aborts a rank.</param>
    /// <param name="hub">An exchange hub that several quorums share, or one that injects a fault. Null creates a hub for this quorum alone.</param>
    public static T[] Run<T>(
        string[] members,
        uint epoch,
        Func<int, CancellationToken> abort,
        Func<Communicator, T> rank,
        ExchangeHub? hub = null
    )
    {
        var quorum = new Quorum("test/0", epoch, members, [.. members.Select(_ => Here)]);
        var exchange = hub ?? new ExchangeHub();
        return RunThreads(members.Length, i =>
        {
            using var communicator = exchange.Join(quorum, i, ExchangeTimeouts.Default, abort(i));
            return rank(communicator);
        });
    }

    /// <summary>Runs ranks that join their quorum themselves. Each gets its number.</summary>
    public static T[] RunThreads<T>(int workers, Func<int, T> rank)
    {
        var results = new T[workers];
        var failures = new ExceptionDispatchInfo?[workers];
        var threads = Enumerable
            .Range(0, workers)
            .Select(i => new Thread(() => RunOne(i)) { IsBackground = true })
            .ToArray();
        foreach (var thread in threads)
        {
            thread.Start();
        }

        Assert.All(threads, thread => Assert.True(thread.Join(Deadline), "a rank did not end in time"));
        // Throw the original failure, not the peer losses that it caused on the other ranks.
        failures
            .OfType<ExceptionDispatchInfo>()
            .OrderBy(failure => failure.SourceException is PeerLostException)
            .FirstOrDefault()
            ?.Throw();
        return results;

        void RunOne(int i)
        {
            try
            {
                results[i] = rank(i);
            }
            catch (Exception e)
            {
                failures[i] = ExceptionDispatchInfo.Capture(e);
            }
        }
    }
}
